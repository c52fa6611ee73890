using DivCo.Cluster.Devices;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that decide what a trial does after its devices have run out of memory. After the first time, its workers use as little memory as
/// they can. The third time ends the run, even if there was progress in between: on a GPU, each time restarts a server that other trials share.
/// Before that, a trial doubles its workers as long as it may, because a GPU with fewer shards holds fewer copies of the gradient or the model.
/// A trial that doesn't get through its first steps skips the tries that would only repeat the last one.
/// If other programs hold memory of the GPU, <see cref="FaultBlame"/> decides instead.
/// </summary>
internal static class ShortageLimit
{
    public const int MaxShortages = 3;

    /// <summary>The second step is the first one that holds the state of the optimizers too.</summary>
    private const int FirstSteps = 2;

    /// <summary>Counts a shortage that a worker reports. The workers of a quorum often run short together, so each quorum counts once.</summary>
    /// <param name="updates">The worker's progress. Null if it's unknown, or if the trial's settings may not be at fault.</param>
    public static TrialState Count(
        TrialState state,
        uint epoch,
        string cause,
        long? updates = null,
        StepForm form = StepForm.Unknown
    )
    {
        if (state.Order is null || state.Phase.HasEnded() || epoch <= state.Shortages.Epoch)
        {
            return state;
        }

        var trial = state.Order.Trial;
        var step = Math.Max(updates ?? 0, CrashLimit.CountKeptUpdates(state)) / Tasks.UpdatesPerStep(trial);
        var isAtStart = updates is not null && step < StartFields.GetFirstStep(trial) + FirstSteps;
        var shortages = state.Shortages with
        {
            Count = Math.Max(state.Shortages.Count + 1, isAtStart ? CountFutileTries(state) : 0),
            IsAtStart = isAtStart,
            Epoch = epoch,
            Cause = cause,
            Form = form,
            Workers = Math.Max(1, state.Quorum.Members.Count),
        };
        var counted = state with { Shortages = shortages };
        if (state.Shortages.Count > 0 || shortages.Count >= MaxShortages)
        {
            return counted;
        }

        return counted.AddRemark(TrainingWay.Of(trial).DescribeRetry(cause));
    }

    /// <summary>Returns true if a trial keeps running short. Before its last try, <see cref="TrialGrowth"/> undoes a growth that was only for speed.</summary>
    public static bool NeedsMoreWorkers(TrialState state) =>
        state.Shortages switch
        {
            { Count: >= MaxShortages } => true,
            { Count: MaxShortages - 1 } last => last.Workers <= state.Size.Min && state.Quorum.Epoch == last.Epoch,
            _ => false,
        };

    /// <summary>Returns the decision for a trial that keeps running out of memory: it asks for more workers, or ends. Null if it can go on.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        if (view.Lease is not { } lease || state.Phase.HasEnded() || !NeedsMoreWorkers(state))
        {
            return null;
        }

        var shortages = state.Shortages;
        var order = state.Order!;
        var tried = CountText.Format(shortages.Workers, "device");
        var workers = CountNextWorkers(state, lease, view);
        if (workers > shortages.Workers)
        {
            var need = $"needs at least {workers} devices, because its shards ran out of memory on {tried}";
            var larger = state with
            {
                Shortages = shortages with { Count = 1, LeastWorkers = workers },
                Growth = new GrowthState { Workers = workers, Reason = need },
            };
            return new(state, "") { LeavesPool = true, Done = TrialLifecycle.Requeue(larger, need) };
        }

        if (shortages.Count < MaxShortages)
        {
            return null;
        }

        var times = shortages switch
        {
            { LeastWorkers: > 0 } => $"even on {tried}",
            { IsAtStart: true } => "in its first steps",
            _ => $"{MaxShortages} times",
        };
        var advice = TrainingWay
            .Of(order.Trial)
            .AdviseMemory(order.Trial, RouteFallback.Apply(state, order.Resources), shortages.Workers, shortages.Form);
        var reason =
            $"ran out of memory {times} ({shortages.Cause}); {advice}; "
            + $"if other programs took the memory, run 'divco resume {lease.TrialId}'";
        return new(state with { Phase = TrialPhase.Failed, Lease = lease, Reason = reason }, "");
    }

    /// <summary>Returns the resources with which the trial's workers train. They don't affect the weights.</summary>
    public static Resources ChooseResources(TrialState state)
    {
        var isCrowded = state.Faults.WasCrowded && state.Lease?.Devices.Any(device => device.TakenBytes > 0) == true;
        if (state.Shortages.Count == 0 && !isCrowded)
        {
            return state.Order!.Resources;
        }

        var frugal = state.Order!.Resources.Clone();
        frugal.ActivationMemory = SweepSpecRules.OneShard;
        frugal.CudaGraphs = false;
        return frugal;
    }

    /// <summary>Returns the count of shortages after which a trial tries something else: less memory, fewer workers, more workers or nothing.</summary>
    private static int CountFutileTries(TrialState state)
    {
        var resources = ChooseResources(state);
        var isFrugal = resources is { ActivationMemory: SweepSpecRules.OneShard, CudaGraphs: false };
        if (!isFrugal && TrainingWay.Of(state.Order!.Trial).Runtime == TrialRuntime.Libtorch)
        {
            return 1;
        }

        return state.Quorum.Members.Count > state.Size.Min ? MaxShortages - 1 : MaxShortages;
    }

    /// <summary>Counts busy GPUs too, because the trial can wait for them. CPU devices share their memory.</summary>
    private static int CountNextWorkers(TrialState state, Lease lease, TrialView view)
    {
        var order = state.Order!;
        var gpus = view.Announced.Count(device =>
            device is { SiloCores: 0, QuarantineReason: null }
            && device.GetPartition(lease.Request.Runtime) == lease.Devices[0].GetPartition(lease.Request.Runtime)
            && !state.GetNeeds().IsUnfit(device)
        );
        var most = TrialGrowth.MayChangeWeights(order) ? 1 : Math.Clamp(gpus, 1, order.Size.Max);
        return WorkerCount.RoundDown(Math.Clamp(2 * state.Shortages.Workers, 1, most), order.Trial);
    }
}

/// <summary>The times that a trial's devices have run out of memory in its current run.</summary>
/// <param name="Epoch">The quorum epoch of the last time. 0 if there was none.</param>
/// <param name="Cause">The last time, as a worker described it.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record MemoryShortages(int Count = 0, uint Epoch = 0, string Cause = "")
{
    /// <summary>The number of workers at the last time.</summary>
    public int Workers { get; init; }

    /// <summary>The trial's minimum after fewer workers have run short. 0 if it's the sweep's.</summary>
    public int LeastWorkers { get; init; }

    /// <summary>True if the last time was in the trial's first steps.</summary>
    public bool IsAtStart { get; init; }

    public StepForm Form { get; init; }
}
