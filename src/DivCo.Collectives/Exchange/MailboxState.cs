namespace DivCo.Collectives.Exchange;

internal enum MailboxState
{
    /// <summary>The rank hasn't joined yet. Its mailbox already accepts messages from other ranks in this process.</summary>
    Awaited,

    Open,

    /// <summary>The rank has left.</summary>
    Closed,
}
