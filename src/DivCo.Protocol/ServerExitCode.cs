namespace DivCo.Protocol;

/// <summary>Exit codes of a server that tell its supervisor what to do.</summary>
public static class ServerExitCode
{
    /// <summary>
    /// This process can't continue, but a new one can: the cluster has removed the server, or a GPU no longer responds to this process. The value is
    /// <c>EX_TEMPFAIL</c> of <c>sysexits.h</c>.
    /// </summary>
    public const int Restart = 75;
}
