using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that decide what follows an exception, a crash or a hang in a step's Python or its loaders. The trial pauses, and continues in a new
/// child. After three failures without progress, it gives up what has failed: the training, or only the metrics of one checkpoint.
/// </summary>
internal static class RetryLimit
{
    public const int MaxTries = 3;

    /// <summary>The second pause is this many times as long as the first.</summary>
    private const int PauseFactor = 5;

    /// <summary>Counts a failure. The workers of a quorum often fail together, so each quorum counts once.</summary>
    public static TrialState Count(TrialState state, ChildFailure failure, DateTimeOffset now)
    {
        var before = state.Retries;
        if (state.Order is not { } order || state.Phase.HasEnded() || failure.Epoch <= before.Last?.Epoch)
        {
            return state;
        }

        var retries = before with { Last = failure };
        var firstStep = StartFields.GetFirstStep(order.Trial);
        if (failure.MeasuredStep is not { } step || step <= Math.Max(firstStep, before.UnmeasuredUntil))
        {
            var training = before.Training.Add(failure.Updates);
            return Pause(state, retries with { Training = training }, training.Count, now);
        }

        // A method that is broken for good must not cost three tries at each checkpoint.
        var hasFailedBefore =
            before.UnmeasuredUntil > 0 && step - order.Trial.Checkpoint.Every <= before.UnmeasuredUntil;
        var measuring = before.Measuring.Add(step);
        if (measuring.Count < MaxTries && !hasFailedBefore)
        {
            return Pause(state, retries with { Measuring = measuring }, measuring.Count, now);
        }

        var cause = States.Headline(failure.Cause);
        var next = state with { Retries = retries with { UnmeasuredUntil = step, UnmeasuredCause = cause } };
        return before.UnmeasuredUntil > 0
            ? next
            : next.AddRemark(
                $"goes on without the samples and metrics of step {step}, which failed {MaxTries} times: {cause}"
            );
    }

    /// <summary>Returns the decision that ends a trial without tries, or that delays its next quorum. Null if the trial can go on.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        if (state.Phase.HasEnded() || state.Retries.Last is not { } last || view.Lease is not { } lease)
        {
            return null;
        }

        if (state.Retries.AreUsedUp)
        {
            var reason = $"failed {MaxTries} times without progress in between: {last.Cause}";
            return new(state with { Phase = TrialPhase.Failed, Lease = lease, Reason = reason }, "");
        }

        var isBetweenQuorums = state is { Phase: TrialPhase.Running, Quorum.Phase: QuorumPhase.Halting };
        if (!isBetweenQuorums || view.Now >= state.Retries.FailedAt + state.Retries.Pause)
        {
            return null;
        }

        var cause = States.Headline(last.Cause);
        if (state.Order!.Stop)
        {
            return new(
                TrialLifecycle.StopWaiting(state) with
                {
                    Reason = $"stopped on request after a failure: {cause}",
                },
                ""
            );
        }

        return new(state, $"retries after {state.Retries.Pause.TotalSeconds:0} s: {cause}")
        {
            IsWaiting = true,
            HasProblem = true,
        };
    }

    /// <summary>Marks a reported checkpoint if the trial has given up metrics that it lacks.</summary>
    public static CheckpointEntry MarkUnmeasured(TrialState state, CheckpointEntry checkpoint)
    {
        if (checkpoint.Step > state.Retries.UnmeasuredUntil || !checkpoint.AwaitsMetrics(state.Order!.Trial))
        {
            return checkpoint;
        }

        var leftOut = $"step {checkpoint.Step} couldn't be measured: {state.Retries.UnmeasuredCause}";
        return checkpoint with { HasMetrics = true, IsUnmeasured = true, LeftOut = leftOut };
    }

    private static TrialState Pause(TrialState state, ChildRetries retries, int failures, DateTimeOffset now)
    {
        // Somebody waits for a short training, but a long one should outlast the restart of a file server.
        var trained = state.Times?.Training ?? TimeSpan.Zero;
        var usual = TimeSpan.FromSeconds(Math.Clamp(trained.TotalSeconds / 100, 2, 60));
        var first = retries.Last!.HasEnded ? TimeSpan.Zero : usual;
        var next = state with
        {
            Retries = retries with { FailedAt = now, Pause = failures == 1 ? first : usual * PauseFactor },
        };
        return state.Retries.Last is null
            ? next.AddRemark($"got a new Python after a failure: {States.Headline(retries.Last.Cause)}")
            : next;
    }
}

/// <summary>An exception, a crash or a hang in a step's Python or its loaders.</summary>
/// <param name="Epoch">The worker's quorum epoch.</param>
/// <param name="Updates">Number of updates that the worker had completed.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record ChildFailure(uint Epoch, long Updates, string Cause)
{
    /// <inheritdoc cref="Training.Children.ChildException.MeasuredStep"/>
    public int? MeasuredStep { get; init; }

    /// <summary>True if the process is gone. A single kill needs no pause.</summary>
    public bool HasEnded { get; init; }
}

/// <summary>The failures of a step's Python in the current run of its trial.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record ChildRetries
{
    /// <summary>Null if there was none.</summary>
    public ChildFailure? Last { get; init; }

    /// <summary>The start of <see cref="Pause"/>.</summary>
    public DateTimeOffset FailedAt { get; init; }

    public TimeSpan Pause { get; init; }

    /// <summary>The failures of the training, by update.</summary>
    public FailureStreak Training { get; init; } = new();

    /// <summary>The failures of samples and metrics, by step.</summary>
    public FailureStreak Measuring { get; init; } = new();

    /// <summary>The last step whose samples and metrics the trial has given up. 0 if there is none.</summary>
    public int UnmeasuredUntil { get; init; }

    public string UnmeasuredCause { get; init; } = "";

    internal bool AreUsedUp => Training.Count >= RetryLimit.MaxTries;
}

/// <summary>Failures without progress in between. A try makes progress if it gets further than all earlier ones, with or without a checkpoint.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record FailureStreak(int Count = 0, long Furthest = 0)
{
    internal FailureStreak Add(long position) => position > Furthest ? new(1, position) : new(Count + 1, Furthest);
}
