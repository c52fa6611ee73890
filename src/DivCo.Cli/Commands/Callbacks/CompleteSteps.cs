using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>
/// Pure functions that decide which steps of a trial have all their results. A checkpoint's metrics and its picture may arrive after the losses of
/// later steps, so those steps wait for them.
/// </summary>
internal static class CompleteSteps
{
    /// <summary>The last step of a trial for which nothing was taken yet.</summary>
    public const int None = -1;

    /// <summary>Returns true if a trial in this state adds nothing to the steps that it has.</summary>
    public static bool IsHalted(State state) => state.HasEnded() || state == State.Paused;

    /// <summary>Returns one report for each complete step after <paramref name="afterStep"/>, in their order.</summary>
    /// <param name="trial">The trial's complete settings.</param>
    /// <param name="state">The trial's state from before the other arguments were read.</param>
    /// <param name="checkpoints">The trial's checkpoints from before <paramref name="lines"/> were read, oldest first.</param>
    /// <param name="lines">The trial's history. A step may have several lines.</param>
    public static List<MetricsReport> Take(
        TrialSpec trial,
        State state,
        IReadOnlyList<Checkpoint> checkpoints,
        IReadOnlyList<MetricsReport> lines,
        IEnumerable<int> pictureSteps,
        int afterStep
    )
    {
        var end = IsHalted(state)
            ? int.MaxValue
            : Math.Min(FindUnmeasuredStep(trial, checkpoints), FindNewestStep(trial, lines, afterStep));

        // Without a server, a checkpoint can have its metrics before the history has them.
        var measured = checkpoints
            .Where(checkpoint => checkpoint.Metrics.Count > 0)
            .Select(checkpoint => new MetricsReport { Step = checkpoint.Step, Metrics = { checkpoint.Metrics } });
        return
        [
            .. lines
                .Concat(measured)
                .Concat(pictureSteps.Select(step => new MetricsReport { Step = step }))
                .Where(line => line.Step > afterStep && line.Step < end)
                .GroupBy(line => line.Step, Merge)
                .OrderBy(report => report.Step),
        ];
    }

    /// <summary>Returns the first step whose checkpoint may still get metrics. Checkpoints get them in the order of their steps.</summary>
    private static int FindUnmeasuredStep(TrialSpec trial, IReadOnlyList<Checkpoint> checkpoints)
    {
        var last = checkpoints.LastOrDefault(checkpoint => checkpoint.Metrics.Count > 0);
        if (last is not null && CheckpointEntry.LacksEvaluation(trial, last.Step, last.Metrics.Keys))
        {
            return last.Step;
        }

        var measured = last?.Step ?? StartFields.GetFirstStep(trial);
        return measured - (measured % trial.Checkpoint.Every) + trial.Checkpoint.Every;
    }

    /// <summary>
    /// Returns the newest step. It has to wait, because the trial may stop there and measure it. The metrics of the start come after the first losses,
    /// so all steps wait for the second ones.
    /// </summary>
    private static int FindNewestStep(TrialSpec trial, IReadOnlyList<MetricsReport> lines, int afterStep)
    {
        var first = StartFields.GetFirstStep(trial);
        var trained = lines.Select(line => line.Step).Where(step => step > first).ToHashSet();
        return trained.Count >= (afterStep == None ? 2 : 1) ? trained.Max() : None;
    }

    private static MetricsReport Merge(int step, IEnumerable<MetricsReport> lines)
    {
        var merged = new MetricsReport { Step = step };
        foreach (var (name, value) in lines.SelectMany(line => line.Metrics))
        {
            merged.Metrics.TryAdd(name, value);
        }

        return merged;
    }
}
