namespace DivCo.Collectives.Exchange;

internal enum Admission
{
    Admit,

    /// <summary>The receiving rank hasn't joined the quorum yet. Until it does, the stream isn't read.</summary>
    Park,

    /// <summary>The stream belongs to an outdated quorum.</summary>
    Stale,

    /// <summary>The stream's first message is invalid.</summary>
    Invalid,
}
