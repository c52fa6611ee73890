using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cluster.Results;

/// <summary>A checkpoint as users name it: SWEEP/INDEX, or SWEEP for its best trial, optionally with @STEP or @best.</summary>
/// <param name="Trial">Null for the best trial.</param>
/// <param name="Step">Step or name of the checkpoint, or "best". Null for the last checkpoint.</param>
internal sealed record CheckpointAddress(string Sweep, TrialId? Trial, string? Step)
{
    /// <returns>Null if the text isn't an address.</returns>
    public static CheckpointAddress? Parse(string text)
    {
        var (name, step) = text.Split('@') is [var before, var after] ? (before, after) : (text, null);
        if (TrialId.TryParse(name, out var trial))
        {
            return new(trial.Sweep, trial, step);
        }

        return SweepId.IsValid(name) ? new(name, null, step) : null;
    }

    /// <summary>
    /// Returns the checkpoint with the best value, or the last of equally good ones. Null if none has a value.
    /// Values of earlier code only count while the present code has none.
    /// </summary>
    public static Checkpoint? FindBest(IEnumerable<Checkpoint> kept, Metric? metric) =>
        kept.Reverse()
            .Select(checkpoint => (Checkpoint: checkpoint, Estimate.Read(checkpoint.Metrics, metric?.Name ?? "").Value))
            .Where(one => double.IsFinite(one.Value))
            .OrderBy(one => one.Checkpoint.HasEarlierMetrics)
            .ThenBy(one => metric!.Direction == SweepSpecRules.Maximize ? -one.Value : one.Value)
            .Select(one => one.Checkpoint)
            .FirstOrDefault();

    /// <exception cref="RpcException">The sweep has no best trial.</exception>
    public TrialId ChooseTrial(Sweep sweep) =>
        Trial
        ?? (
            TrialId.TryParse(sweep.Status.Best, out var best)
                ? best
                : throw NotFound($"{Sweep} has no best trial yet; name a trial, such as {Sweep}/0")
        );

    /// <param name="kept">The trial's checkpoints, oldest first.</param>
    /// <param name="metric">Null if the sweep is from another version, whose goal can't be read.</param>
    /// <exception cref="RpcException">The trial has no such checkpoint.</exception>
    public Checkpoint Choose(string trial, IReadOnlyList<Checkpoint> kept, Metric? metric)
    {
        if (kept.Count == 0)
        {
            throw NotFound(
                $"{trial} has no checkpoint: it hasn't saved one yet, or its checkpoints were deleted, damaged or replaced"
            );
        }

        var (chosen, wanted) = Step switch
        {
            null => (kept[^1], ""),
            "best" => (FindBest(kept, metric), $"with a value of {metric?.Name ?? "its goal"}"),
            _ => (
                kept.LastOrDefault(one => one.Name == Step || (int.TryParse(Step, out var step) && one.Step == step)),
                $"at step {Step}"
            ),
        };
        var advice = int.TryParse(Step, out _)
            ? "; divco generate, export, evaluate, run and submit recompute other steps"
            : "";
        return chosen
            ?? throw NotFound(
                $"{trial} has no checkpoint {wanted}; available steps: {string.Join(", ", kept.Select(one => one.Step))}{advice}"
            );
    }

    private static RpcException NotFound(string message) => new(new Status(StatusCode.NotFound, message));
}
