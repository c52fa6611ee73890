using System.Runtime.InteropServices;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Formats;

namespace DivCo.Engine.Training;

/// <summary>The part of a run that ends a trial whose metric no longer improves. All ranks must make the same calls.</summary>
/// <remarks>Unless a loop's validation has returned the metric, the training waits for each checkpoint's. Otherwise, its last step would depend on their speed.</remarks>
internal sealed class RunPatience(TrainingRun run, PauseExchange exchange, CancellationToken abort)
{
    /// <summary>Why the trial ends before its last step. Null while it goes on.</summary>
    public string? End { get; private set; }

    /// <summary>True if the next call of <see cref="Check"/> may end the trial. Read it between two steps.</summary>
    public bool MayRunOut =>
        run.Patience?.MayRunOut(Replica.ReadHistory().Plateau ?? Plateau.None, Replica.Step) == true;

    /// <summary>True if the present validation may be the trial's last, or if only its checkpoint would have the metric.</summary>
    public bool NeedsCheckpoint => run.Patience is { } patience && (MayRunOut || !HasValidated(patience));

    private Replica Replica => run.Replica;

    /// <summary>Counts a loop's validation of the present state. Without a validation, the checkpoints that every run has count. A new run must call it before its first step.</summary>
    public void Check()
    {
        var step = Replica.Step;
        var isDue = Replica.Validates ? Replica.IsValidated : Replica.IsAtRegularCheckpoint;
        if (run.Patience is not { } patience || step >= Replica.Config.Steps || !isDue)
        {
            return;
        }

        var history = Replica.ReadHistory();
        var isKnown = HasValidated(patience);
        exchange.WaitForResults(unfinished: isKnown ? int.MaxValue : 0, abort);
        var plateau = history.Plateau ?? Plateau.None;
        if (run.IsFirstRank)
        {
            plateau = patience.Count(plateau, step, isKnown ? history.Validation!.Metrics : ReadMetrics(step));
        }

        // A lost worker may have interrupted this exchange in an earlier run, so all ranks take the whole plateau of rank 0.
        plateau = Share(plateau);
        Replica.SetPlateau(plateau);
        End = patience.FindEnd(plateau, Replica.Validates ? "validation" : "checkpoint");
    }

    private bool HasValidated(Patience patience) =>
        Replica.IsValidated && Replica.ReadHistory().Validation!.Metrics.ContainsKey(patience.MetricName);

    /// <summary>Returns the metrics of the newest readable checkpoint of a step. Empty if there is none.</summary>
    private IReadOnlyDictionary<string, double> ReadMetrics(int step)
    {
        foreach (var name in run.Checkpoints.ListNames().Reverse().Where(IsOfStep))
        {
            try
            {
                return run.Checkpoints.Find(name, run.TrialHash).Metrics;
            }
            catch (CheckpointException e) when (e.Fault != CheckpointFault.Storage)
            {
                run.CheckpointUnreadable(e);
            }
        }

        return new Dictionary<string, double>();

        bool IsOfStep(string name) => CheckpointName.TryParse(name, out var own, out _) && own == step;
    }

    private Plateau Share(Plateau own)
    {
        double[] numbers = [own.Step, own.BestStep, own.Best, own.Length];
        var record = exchange.Gather(MemoryMarshal.AsBytes(numbers.AsSpan()).ToArray())[0];
        var first = MemoryMarshal.Cast<byte, double>(record.AsSpan());
        return new((int)first[0], (int)first[1], first[2], (int)first[3]);
    }
}
