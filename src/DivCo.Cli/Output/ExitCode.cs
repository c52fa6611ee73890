namespace DivCo.Cli.Output;

/// <summary>Exit codes of divco. Scripts depend on these numbers.</summary>
internal enum ExitCode
{
    Ok = 0,

    /// <summary>A sweep, a server or a download failed.</summary>
    Failed = 1,

    /// <summary>Invalid arguments or an invalid spec. Nothing was started.</summary>
    Usage = 2,

    NotFound = 3,

    Unreachable = 5,

    /// <summary>A Slurm job has saved its trials and ended early. The same command continues. The number is EX_TEMPFAIL of sysexits.h.</summary>
    Unfinished = 75,

    /// <summary>Cancelled by Ctrl-C, after a clean shutdown.</summary>
    Cancelled = 130,
}
