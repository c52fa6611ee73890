using DivCo.Platform;

namespace DivCo.Cli.LocalCluster;

/// <summary>Decides whether to restart a server that has ended. If it crashes again and again, restarting it doesn't help.</summary>
internal sealed class RestartPolicy
{
    public const int MaxCrashes = 5;

    public static readonly TimeSpan Window = TimeSpan.FromMinutes(1);

    private readonly List<TimeSpan> _crashes = [];

    /// <summary>Counts the end of a server's process, and returns true if the server may start again. An orderly restart is no crash.</summary>
    /// <param name="now">Time since the same start in every call.</param>
    public bool Allows(int exitCode, TimeSpan now)
    {
        if (exitCode == ServerExitCode.OrderlyRestart)
        {
            return true;
        }

        _crashes.Add(now);
        return _crashes.Count(crash => crash > now - Window) < MaxCrashes;
    }
}
