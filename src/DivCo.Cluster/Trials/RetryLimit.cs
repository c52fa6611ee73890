using DivCo.Cluster.Devices;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that decide what follows a failure that a worker reports: a temporary exception, a crash, a hang, an error of its GPU or a lack of memory.
/// The trial pauses, and tries again. After three failures without progress, it gives up what has failed: the training, or only the metrics of one checkpoint.
/// </summary>
internal static class RetryLimit
{
    public const int MaxTries = 3;

    /// <summary>The second pause is this many times as long as the first.</summary>
    private const int PauseFactor = 5;

    /// <summary>Counts a failure. The workers of a quorum often fail together, so each quorum counts once.</summary>
    public static TrialState Count(TrialState state, WorkerFailure failure, DateTimeOffset now)
    {
        if (state.Order is not { } order || state.Phase.HasEnded())
        {
            return state;
        }

        if (failure.DeviceId is { } device)
        {
            state = state with { Retries = state.Retries with { Suspects = [.. ListSuspects(state).Union([device])] } };
        }

        var before = state.Retries;
        if (failure.Epoch <= before.Last?.Epoch)
        {
            return state;
        }

        var retries = before with { Last = failure, Hangs = before.Hangs + (failure.IsHang ? 1 : 0) };
        if (state.PauseReason is not null)
        {
            // The scheduler's pause has shortened the limit for hangs, so the step may only have been slow. That costs no try.
            return Pause(state, retries, failures: 1, now);
        }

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
            : next.AddWarning(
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
            var failed = state with { Phase = TrialPhase.Failed, Lease = lease, Reason = Explain(last, lease) };
            return AskForMoreDevices(state, lease, view) ?? new(failed, "");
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

        if ((state.PauseReason ?? view.PauseReason) is not null)
        {
            // The trial first records the pause, and ends its wait in the queue.
            return state.PauseReason is null ? null : TrialLifecycle.GiveUpDevices(state);
        }

        return new(state, $"retries after {state.Retries.Pause.TotalSeconds:0} s")
        {
            IsWaiting = true,
            Wait = WaitCause.Problem,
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

    /// <summary>Returns the ids of the devices on which the trial has failed since its last progress.</summary>
    public static IReadOnlyList<string> ListSuspects(TrialState state) =>
        state.Retries.Last is { } last && CrashLimit.CountKeptUpdates(state) <= last.Updates
            ? state.Retries.Suspects
            : [];

    private static string Explain(WorkerFailure last, Lease lease) =>
        last.MemoryAdvice is { } advice
            ? $"ran out of memory on {CountText.Format(last.Workers, "device")} ({last.Cause}); {advice}; "
                + $"if other programs took the memory, run 'divco resume {lease.TrialId}'"
            : $"tried {MaxTries} times without progress: {last.Cause}";

    /// <summary>
    /// Gives a trial that has run out of memory one more try on twice as many GPUs, because each then holds fewer shards. Null if it can't grow.
    /// </summary>
    private static TrialDecision? AskForMoreDevices(TrialState state, Lease lease, TrialView view)
    {
        var order = state.Order!;
        var retries = state.Retries;
        if (!retries.IsOutOfMemory || TrialGrowth.MayChangeWeights(order))
        {
            return null;
        }

        // Busy GPUs count too, because the trial can wait for them. CPU devices share their memory.
        var gpus = view.Announced.Count(device =>
            device is { SiloCores: 0, Cordon: null }
            && device.GetPartition(lease.Request.Runtime) == lease.Devices[0].GetPartition(lease.Request.Runtime)
            && !state.GetNeeds().IsUnfit(device)
        );
        var tried = retries.Last!.Workers;
        var workers = WorkerCount.RoundDown(Math.Min(2 * tried, Math.Clamp(gpus, 1, order.Size.Max)), order.Trial);
        if (workers <= Math.Max(tried, state.Size.Min))
        {
            return null;
        }

        var need =
            $"needs at least {workers} devices, because its shards ran out of memory on {CountText.Format(tried, "device")}";
        var larger = state with
        {
            Retries = retries with
            {
                Training = retries.Training with { Count = MaxTries - 1 },
                LeastWorkers = workers,
            },
            Growth = new GrowthState { Workers = workers, Reason = need },
        };
        return new(state, "") { LeavesPool = true, Done = TrialLifecycle.Requeue(larger, need) };
    }

    private static TrialState Pause(TrialState state, TrialRetries retries, int failures, DateTimeOffset now)
    {
        // Somebody waits for a short training, but a long one should outlast the restart of a file server.
        var trained = state.Times?.Training ?? TimeSpan.Zero;
        var usual = TimeSpan.FromSeconds(Math.Clamp(trained.TotalSeconds / 100, 2, 60));
        var first = retries.Last!.HasEnded ? TimeSpan.Zero : usual;
        var next = state with
        {
            Retries = retries with { FailedAt = now, Pause = failures == 1 ? first : usual * PauseFactor },
        };
        if (state.Retries.Last is not null)
        {
            return next;
        }

        next = next with { Retries = next.Retries with { WarnedEpoch = retries.Last.Epoch } };
        return next.AddWarning($"got another try after a failure: {States.Headline(retries.Last.Cause)}");
    }
}

/// <summary>A failure that costs a trial one of its tries.</summary>
/// <param name="Epoch">The worker's quorum epoch.</param>
/// <param name="Updates">Number of updates that the worker had completed.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WorkerFailure(uint Epoch, long Updates, string Cause)
{
    /// <inheritdoc cref="Children.ChildException.MeasuredStep"/>
    public int? MeasuredStep { get; init; }

    /// <summary>True if the process is gone. A single kill needs no pause.</summary>
    public bool HasEnded { get; init; }

    public bool IsHang { get; init; }

    /// <summary>The device that the next try avoids. Null if another one wouldn't help.</summary>
    public string? DeviceId { get; init; }

    /// <summary>The changes with which the trial needs less memory. Null unless it has run out.</summary>
    public string? MemoryAdvice { get; init; }

    /// <summary>Number of workers in the quorum.</summary>
    public int Workers { get; init; } = 1;
}

/// <summary>The failures that workers have reported in the current run of their trial.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record TrialRetries
{
    /// <summary>Null if there was none.</summary>
    public WorkerFailure? Last { get; init; }

    /// <summary>The quorum of the first failure. The trial's warning has its cause, so its incident doesn't repeat that.</summary>
    public uint? WarnedEpoch { get; init; }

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

    /// <summary>Number of hangs. They may have been slow steps, so the trial gets more time.</summary>
    public int Hangs { get; init; }

    /// <summary>Ids of the devices on which the trial has failed. See <see cref="RetryLimit.ListSuspects"/>.</summary>
    public IReadOnlyList<string> Suspects { get; init; } = [];

    /// <summary>The trial's minimum after fewer workers have run out of memory. 0 if it's the sweep's.</summary>
    public int LeastWorkers { get; init; }

    internal bool AreUsedUp => Training.Count >= RetryLimit.MaxTries;

    /// <summary>True if the trial has run out of memory in its last try.</summary>
    internal bool IsOutOfMemory => AreUsedUp && Last?.MemoryAdvice is not null;
}

/// <summary>Failures without progress in between. A try makes progress if it gets further than all earlier ones, with or without a checkpoint.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record FailureStreak(int Count = 0, long Furthest = 0)
{
    internal FailureStreak Add(long position) => position > Furthest ? new(1, position) : new(Count + 1, Furthest);
}
