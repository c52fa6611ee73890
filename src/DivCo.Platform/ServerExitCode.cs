namespace DivCo.Platform;

/// <summary>Exit codes of a server that tell its supervisor what to do.</summary>
public static class ServerExitCode
{
    /// <summary>
    /// This process can't continue, but a new one can: the cluster has removed the server, its records have changed, or a GPU no longer responds. The value is
    /// <c>EX_TEMPFAIL</c> of <c>sysexits.h</c>.
    /// </summary>
    public const int Restart = 75;

    /// <summary>
    /// The server has shut down in an orderly way, because only a new process can go on: a GPU has run out of memory. Supervisors never give up on
    /// these restarts, because the trials that cause them have limits of their own.
    /// </summary>
    public const int OrderlyRestart = 76;

    /// <summary>The code of SIGABRT. libtorch aborts its process if it frees memory of a broken GPU; a new process cordons that GPU.</summary>
    public const int Aborted = 128 + 6;
}
