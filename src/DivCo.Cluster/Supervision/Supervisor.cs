using System.Runtime.InteropServices;
using DivCo.Platform;

namespace DivCo.Cluster.Supervision;

/// <summary>The program that started this server and restarts it: <c>divco serve</c>, <c>divco run</c>, systemd or Kubernetes.</summary>
internal static partial class Supervisor
{
    /// <summary>Saves the training states of this process, and returns when that's done. Null if the process has no devices.</summary>
    public static Action? SaveStates { get; set; }

    /// <summary>
    /// Ends this process with an exit code that asks for a restart. Other servers handle this like a crash,
    /// so trials lose some time but no results. It's for cases in which <see cref="ServerRestart"/> would wait for calls that hang.
    /// </summary>
    /// <param name="canSave">False if the devices no longer work, so that their training states can't be saved first.</param>
    public static void RequestRestart(string reason, bool canSave = true)
    {
        AnnounceRestart(reason, ServerExitCode.Restart);
        if (canSave)
        {
            SaveStates?.Invoke();
        }

        Exit(ServerExitCode.Restart);
    }

    /// <summary>Writes why this process ends to standard error.</summary>
    public static void AnnounceRestart(string reason, int exitCode) =>
        Console.Error.WriteLine(
            $"divco: {reason.ReplaceLineEndings(" ")}; ending with exit code {exitCode}, so that the supervisor starts it again"
        );

    /// <summary>Ends this process immediately, without waiting for any thread.</summary>
    [LibraryImport("libc", EntryPoint = "_exit")]
    public static partial void Exit(int code);
}
