using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>
/// The reports for a callback of the Python package: a line of JSON for each of the <see cref="CompleteSteps"/>, between the revisions of a sweep.
/// After each report, <c>divco/_client/callbacks.py</c> writes its step into a bookmark, and a later command continues there.
/// A notebook gets its <see cref="NotebookCurves"/> at the same pace.
/// </summary>
/// <param name="connect">Returns a new connection to the sweep.</param>
internal sealed class CallbackFeed(Func<ClusterConnection> connect, Terminal terminal)
{
    /// <summary>Length of the pause after a reading, as a multiple of its time. A server reads a trial's whole history for each.</summary>
    private const int PauseOfWork = 5;

    private const int LastTries = 3;

    private static readonly TimeSpan _leastPause = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan _longestPause = TimeSpan.FromSeconds(30);

    /// <summary>The name of the caller's callback, which has its own bookmarks. Empty if there is none, so that nothing is written.</summary>
    private readonly string _callback = Environment.GetEnvironmentVariable("DIVCO_CALLER_CALLBACK") ?? "";

    /// <summary>Null unless a notebook shows the sweep.</summary>
    private readonly NotebookCurves? _curves = terminal.Screen is { IsNotebook: true } ? new() : null;

    private readonly Dictionary<string, int> _lastSteps = [];
    private readonly Dictionary<string, (ulong Revision, State State)> _seen = [];
    private bool _hasFoundBookmark;

    /// <summary>Passes on a sweep's revisions, and writes reports meanwhile. Call <see cref="FinishAsync"/> afterwards.</summary>
    public async IAsyncEnumerable<Sweep> WatchAsync(
        IAsyncEnumerable<Sweep> revisions,
        [EnumeratorCancellation] CancellationToken cancel
    )
    {
        Sweep? last = null;
        var pause = Task.CompletedTask;
        await using var source = revisions.GetAsyncEnumerator(cancel);
        while (await WaitAsync(source.MoveNextAsync().AsTask()))
        {
            last = source.Current;
            yield return last;
        }

        async Task<bool> WaitAsync(Task<bool> next)
        {
            var hasReader = _callback != "" || _curves is not null;
            while (hasReader && last is not null && await Task.WhenAny(pause, next) == pause)
            {
                var start = terminal.Time.GetTimestamp();
                await WriteCurvesAsync(last, cancel);
                await TryWriteAsync(last, cancel);
                var ticks = terminal.Time.GetElapsedTime(start).Ticks * PauseOfWork;
                var length = TimeSpan.FromTicks(Math.Clamp(ticks, _leastPause.Ticks, _longestPause.Ticks));
                pause = Task.Delay(length, terminal.Time, CancellationToken.None);
            }

            return await next;
        }
    }

    /// <summary>Writes the remaining reports of a sweep that no longer trains.</summary>
    public async Task FinishAsync(Sweep sweep, CancellationToken cancel)
    {
        await WriteCurvesAsync(sweep, cancel);
        for (var tries = 1; await TryWriteAsync(sweep, cancel) is { } problem; tries++)
        {
            if (tries == LastTries)
            {
                var text = $"the callback lacks some reports: {problem}; to get them, call sweep.wait(callback=...)";
                terminal.Write(new Message(MessageKind.Warning, text));
                return;
            }

            await Task.Delay(_leastPause, terminal.Time, cancel);
        }
    }

    private async Task WriteCurvesAsync(Sweep sweep, CancellationToken cancel)
    {
        if (_curves is not null && await _curves.ReadAsync(connect, sweep, cancel) is { } line)
        {
            terminal.Out.WriteLine(JsonOutput.ToJson(line).ToJsonString());
        }
    }

    /// <summary>Writes the new reports of all trials. Returns why some couldn't be read, or null. The next call tries those again.</summary>
    private async Task<string?> TryWriteAsync(Sweep sweep, CancellationToken cancel)
    {
        // Kept trials are measured again, so their earlier steps aren't complete.
        if (_callback == "" || sweep.Status.ChecksKeptTrials)
        {
            return null;
        }

        string? problem = null;
        ClusterConnection? connection = null;
        try
        {
            foreach (var trial in sweep.Status.Trials.Where(HasChanged))
            {
                try
                {
                    connection ??= connect();
                    await WriteAsync(connection, sweep, trial, cancel);
                    _seen[trial.Id] = (trial.Revision, trial.State);
                }
                catch (RpcException e) when (RpcFailure.IsUnreachable(e))
                {
                    return RpcFailure.Reason(e);
                }
                catch (Exception e) when (IsExpected(e))
                {
                    problem = e is RpcException failure ? RpcFailure.Reason(failure) : e.Message;
                }
            }

            return problem;
        }
        finally
        {
            connection?.Dispose();
        }
    }

    private static bool IsExpected(Exception failure) =>
        failure is RpcException or CommandException or OperationCanceledException || Invocation.IsExpected(failure);

    private bool HasChanged(Trial trial) => _seen.GetValueOrDefault(trial.Id) != (trial.Revision, trial.State);

    private async Task WriteAsync(ClusterConnection connection, Sweep sweep, Trial trial, CancellationToken cancel)
    {
        var runId = Hash($"{trial.Id} {sweep.Status.SubmittedAt}");
        var bookmark = Path.Combine(CacheFolder.Bookmarks, $"{runId}-{Hash(_callback)}");
        if (!_lastSteps.TryGetValue(trial.Id, out var afterStep))
        {
            afterStep = ReadBookmark(bookmark);
            _lastSteps[trial.Id] = afterStep;
        }

        // Read in this order: whatever the checkpoints call complete is then in the history and among the pictures.
        var checkpoints = await connection.ListCheckpointsAsync(trial.Id, cancel);
        var request = new HistoryRequest { TrialId = trial.Id, AfterStep = Math.Max(afterStep, 0) };
        using var history = connection.Sweeps.History(request, connection.CheckDeadline);
        var lines = await history.ResponseStream.ReadAllAsync(cancel).ToListAsync(cancel);
        var samples = await connection.Checkpoints.ListSamplesAsync(new() { TrialId = trial.Id }, connection.Deadline);
        var pictures = samples.Samples.ToLookup(sample => TrialFolders.ParsePicture(sample.Name));

        // A paused trial may have continued since its revision.
        var hasContinued =
            CompleteSteps.IsHalted(trial.State)
            && !sweep.HasEnded()
            && (await connection.GetTrialAsync(trial.Id, cancel)).Runs != trial.Runs;
        var state = hasContinued ? State.Running : trial.State;
        var spec = SweepDefaults.Resolve(sweep.Spec, trial.Parameters);
        var reports = CompleteSteps.Take(spec, state, checkpoints, lines, pictures.Select(one => one.Key), afterStep);
        var settings = new Struct { Fields = { TrialExport.ListSettings(spec, trial.Parameters.Keys).ToDictionary() } };
        foreach (var report in reports)
        {
            var isLast = report.Step == reports[^1].Step && CompleteSteps.IsHalted(state);
            var summary = new Trial
            {
                Id = trial.Id,
                Parameters = { trial.Parameters },
                State = isLast ? state : State.Running,
            };
            var line = new
            {
                report = JsonOutput.ToJson(report),
                trial = JsonOutput.ToJson(summary),
                settings = JsonOutput.ToJson(settings),
                picture = await DownloadAsync(connection, pictures[report.Step].FirstOrDefault()),
                runId,
                bookmark,
            };
            terminal.Out.WriteLine(JsonOutput.ToJson(line).ToJsonString());
            _lastSteps[trial.Id] = report.Step;
        }
    }

    /// <summary>Returns a picture's PNG file in Base64. Null without a picture.</summary>
    private static async Task<string?> DownloadAsync(ClusterConnection connection, Sample? picture)
    {
        if (picture is null)
        {
            return null;
        }

        var request = new DownloadSampleRequest { TrialId = picture.TrialId, Name = picture.Name };
        return (await connection.Checkpoints.DownloadSampleAsync(request, connection.Deadline)).Data.ToBase64();
    }

    private int ReadBookmark(string path)
    {
        if (!File.Exists(path) || !int.TryParse(File.ReadAllText(path), out var step))
        {
            return CompleteSteps.None;
        }

        if (!_hasFoundBookmark)
        {
            _hasFoundBookmark = true;
            terminal.WriteNotice($"the callback {_callback} only gets the steps that it hasn't got in earlier calls");
        }

        return step;
    }

    private static string Hash(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)))[..16];
}
