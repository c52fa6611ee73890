using System.Diagnostics;
using System.Text.Json;
using DivCo.Cli.Connection;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cli.LocalCluster;

/// <summary>A supervisor's test of whether its server still answers.</summary>
/// <param name="stallMinutes">The server's <c>--stall-minutes</c>. Less than a minute also shortens the time for an answer.</param>
internal sealed class LivenessProbe(double stallMinutes)
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(5);

    /// <summary>Completes a sentence that starts with the server.</summary>
    public string Verdict => $"was killed, because it hadn't answered for {(_period * MaxMisses).TotalSeconds} s";

    /// <summary>Probes are counted, not seconds, so a job that was suspended as a whole misses at most one.</summary>
    private int MaxMisses => (int)Math.Clamp(Math.Ceiling(stallMinutes * 60 / _period.TotalSeconds), 3, 12);

    /// <summary>Waits until a server has exited, and kills it if it no longer answers. Returns true if it was killed.</summary>
    /// <param name="readyFile">The file with the server's address. The probes begin when it exists.</param>
    /// <param name="results">The results folder. While it hangs, no miss counts: a kill would only lose the steps in memory.</param>
    /// <param name="cancel">Ends only the wait. The probes go on, so that a shutdown doesn't wait for a frozen server to save.</param>
    public Task<bool> WaitForExitAsync(Process server, string readyFile, string results, CancellationToken cancel) =>
        ProbeAsync(server, readyFile, results).WaitAsync(cancel);

    private async Task<bool> ProbeAsync(Process server, string readyFile, string results)
    {
        using var client = new HttpClient(new SocketsHttpHandler { UseProxy = false }) { Timeout = _period };
        var exit = server.WaitForExitAsync();
        var folder = Task.CompletedTask;
        Uri? admin = null;
        for (var misses = 0; misses < MaxMisses; )
        {
            admin ??= FindAddress(readyFile, server.Id);
            var answer = admin is null ? Task.FromResult(true) : AnswersAsync(client, admin);
            if (await exit.EndsWithin(_period))
            {
                return false;
            }

            misses = await answer || !folder.IsCompleted ? 0 : misses + 1;
            if (misses > 0)
            {
                folder = FolderProbe.WaitForAnswerAsync(results);
            }
        }

        server.Kill(entireProcessTree: true);
        await exit;
        return true;
    }

    /// <summary>Returns null while the file is missing, or comes from an earlier process.</summary>
    private static Uri? FindAddress(string readyFile, int process)
    {
        try
        {
            return ReadyNote.Read(readyFile) is { } note && note.Pid == process ? note.Admin : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException)
        {
            return null;
        }
    }

    private static async Task<bool> AnswersAsync(HttpClient client, Uri admin)
    {
        try
        {
            using var response = await client.GetAsync(new Uri(admin, "/health/live"));
            return true;
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            return false;
        }
    }
}
