using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cli.LocalCluster;

/// <summary>Shows what the steps and metrics of a <c>divco run</c> print. It reads the trials' logs, so it misses nothing while a server restarts.</summary>
/// <param name="write">Gets each line, with its trial in front.</param>
internal sealed class PrintedOutput(SweepFolder folder, Action<string> write)
{
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(0.5);

    private readonly Lock _reading = new();
    private readonly Dictionary<int, TrialLog> _logs = [];
    private HashSet<int> _unfinished = [];

    /// <summary>Skips the lines of earlier runs. Call it before the sweep starts.</summary>
    public void SkipEarlierLines() => Read(folder.ListTrials(), _ => { });

    /// <summary>Passes on a sweep's revisions, and writes the lines of its trials meanwhile.</summary>
    public async IAsyncEnumerable<Sweep> WatchAsync(
        IAsyncEnumerable<Sweep> revisions,
        [EnumeratorCancellation] CancellationToken cancel = default
    )
    {
        await using var timer = new Timer(_ => Read(_unfinished, write), null, _period, _period);
        await foreach (var sweep in revisions.WithCancellation(cancel))
        {
            // A trial that has ended gets one more look, so that its last lines come before its result.
            var running = sweep.Status.Trials.Where(trial => trial.State is State.Running or State.Stopping);
            var before = _unfinished;
            _unfinished = [.. running.Select(trial => TrialId.Parse(trial.Id).Index)];
            Read(sweep.HasEnded() ? folder.ListTrials() : before.Union(_unfinished), write);
            yield return sweep;
        }
    }

    private void Read(IEnumerable<int> trials, Action<string> use)
    {
        lock (_reading)
        {
            try
            {
                foreach (var trial in trials)
                {
                    _logs.TryAdd(trial, new TrialLog(folder.GetTrial(trial).Logs));
                    while (_logs[trial].Read() is [_, ..] lines)
                    {
                        var printed = lines.Where(line => line.Level == TrialLog.OutputLevel);
                        printed.ToList().ForEach(line => use($"trial {trial}: {line.Text}"));
                    }
                }
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The trials report a folder that is gone. The next look continues at the same place.
            }
        }
    }
}
