namespace DivCo.Formats;

/// <summary>The rights of a token's holder. Each role also has the rights of the roles listed before it.</summary>
public enum AccessRole
{
    /// <summary>May look at sweeps, and download their results.</summary>
    Viewer,

    /// <summary>May also submit sweeps, and change, stop and delete their own sweeps.</summary>
    Submitter,

    /// <summary>May also change the sweeps of other users.</summary>
    Operator,
}
