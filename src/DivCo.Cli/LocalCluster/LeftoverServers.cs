using System.Globalization;
using System.Text;
using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// Finds servers that already use a results folder. If a <c>divco run</c> was killed, its servers save and exit, so the next run waits for
/// them. If another server uses the folder, the run fails and tells the user to submit the sweep to that server.
/// </summary>
internal static class LeftoverServers
{
    private static readonly TimeSpan Timeout = ServerShutdown.Longest;
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    public static bool Exist(string results) => Find(results).Count > 0;

    /// <summary>Waits until no server on this machine uses the results folder.</summary>
    /// <param name="instead">Advice for the error message, which tells the user what to do if a server keeps using the folder.</param>
    /// <exception cref="CommandException">A server keeps using the folder.</exception>
    public static async Task WaitForExitAsync(
        string results,
        string instead,
        Action<string> log,
        CancellationToken cancel
    )
    {
        var start = System.Diagnostics.Stopwatch.GetTimestamp();
        for (var isAnnounced = false; Find(results) is { Count: > 0 } left; isAnnounced = true)
        {
            var processes = $"process {string.Join(", ", left.Select(server => server.Id))}";
            if (left.Any(server => !server.IsOrphan) || System.Diagnostics.Stopwatch.GetElapsedTime(start) > Timeout)
            {
                throw new CommandException(
                    ExitCode.Usage,
                    $"--results {results}: a server already uses this folder ({processes}); {instead}, or stop the server first"
                );
            }

            if (!isAnnounced)
            {
                log(
                    $"waiting for the servers of an earlier run to end ({processes}); they save their trials, which takes {Timeout.TotalMinutes:0} minutes if one hangs"
                );
            }

            await Task.Delay(Poll, cancel);
        }
    }

    /// <summary>
    /// Finds the servers that use a results folder. Each server writes its process id into the folder's records. Servers with simulated devices have
    /// separate records.
    /// </summary>
    private static List<Leftover> Find(string results) =>
        [
            .. new[] { results, new ResultsLayout(results).Simulated.Root }
                .Select(folder => Path.Combine(RecordsLocation.Find(folder), "members"))
                .Where(Directory.Exists)
                .SelectMany(members => Directory.EnumerateFiles(members, "*.pid"))
                .Select(Read)
                .OfType<Leftover>(),
        ];

    /// <returns>The server whose process id is in the file. Null if it has exited, even if another program has the same id now.</returns>
    private static Leftover? Read(string file)
    {
        try
        {
            var id = int.Parse(File.ReadAllText(file), NumberStyles.None, CultureInfo.InvariantCulture);
            var words = Encoding.UTF8.GetString(File.ReadAllBytes($"/proc/{id}/cmdline")).Split('\0');
            // Without a lock, this is a copy of the server's folder.
            if (!words.Contains(ServerProcess.NoRestart) || !IsLocked(Path.ChangeExtension(file, null)))
            {
                return null;
            }

            var parent = Array.IndexOf(words, "--parent-pid") is >= 0 and var at
                ? words.ElementAtOrDefault(at + 1)
                : null;
            return new Leftover(id, parent is not null && !Processes.IsRunning(parent));
        }
        catch (Exception gone)
            when (gone is IOException or UnauthorizedAccessException or FormatException or OverflowException)
        {
            return null;
        }
    }

    /// <summary>Returns whether a file is locked. A running server locks the file of its name.</summary>
    private static bool IsLocked(string file)
    {
        try
        {
            using var free = File.OpenHandle(file, FileMode.Open, FileAccess.Read, FileShare.Read);
            return false;
        }
        catch (IOException)
        {
            return true;
        }
    }

    /// <param name="IsOrphan">True if the command that started the server has exited. Then the server will exit too.</param>
    private sealed record Leftover(int Id, bool IsOrphan);
}
