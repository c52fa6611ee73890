using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Formats;

/// <summary>A checkpoint as users name it: SWEEP/INDEX, or SWEEP for its best trial, optionally with @STEP, @best or @last.</summary>
/// <param name="Trial">Null for the best trial.</param>
/// <param name="Step">Step or name of the checkpoint, "best" or "last". Null for the checkpoint with which the trial counts.</param>
public sealed record CheckpointAddress(string Sweep, TrialId? Trial, string? Step)
{
    public const string Best = "best";

    public const string Last = "last";

    /// <summary>Adds the step to a value of <c>start_from</c>. A training continues from the last checkpoint, unless the text names another one.</summary>
    public static string CompleteStart(string text) => Parse(text) is { Step: null } ? $"{text}@{Last}" : text;

    /// <summary>Parses the value of <c>start_from</c>.</summary>
    /// <inheritdoc cref="Parse" path="/returns"/>
    public static CheckpointAddress? ParseStart(string text) => Parse(CompleteStart(text));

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
            .Select(checkpoint =>
                (Checkpoint: checkpoint, Value: checkpoint.Metrics.GetValueOrDefault(metric?.Name ?? "", double.NaN))
            )
            .Where(one => double.IsFinite(one.Value))
            .OrderBy(one => one.Checkpoint.HasEarlierMetrics)
            .ThenBy(one => metric!.Direction == SweepGoal.Maximize ? -one.Value : one.Value)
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

        var counted = kept.LastOrDefault(one => one.IsBest);
        var (chosen, wanted) = Step switch
        {
            null => (counted ?? kept[^1], ""),
            Last => (kept[^1], ""),
            Best => (counted ?? FindBest(kept, metric), $"with a value of {metric?.Name ?? "its goal"}"),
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
