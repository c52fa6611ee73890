using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that decide what a trial does after its devices have run out of memory. After the first time, its workers use as little memory as
/// they can. The third time ends the run, even if there was progress in between: on a GPU, each time restarts a server that other trials share.
/// If other programs hold memory of the GPU, <see cref="FaultBlame"/> decides instead.
/// </summary>
internal static class ShortageLimit
{
    public const int MaxShortages = 3;

    /// <summary>Counts a shortage that a worker reports. The workers of a quorum often run short together, so each quorum counts once.</summary>
    public static TrialState Count(TrialState state, uint epoch, string cause)
    {
        if (state.Order is null || state.Phase.HasEnded() || epoch <= state.Shortages.Epoch)
        {
            return state;
        }

        var counted = state with { Shortages = new MemoryShortages(state.Shortages.Count + 1, epoch, cause) };
        if (state.Shortages.Count > 0)
        {
            return counted;
        }

        return counted.AddRemark(TrainingWay.Of(state.Order.Trial).DescribeRetry(cause));
    }

    /// <summary>Returns the decision that ends a trial which keeps running out of memory. Null if the trial can go on.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        if (view.Lease is not { } lease || state.Phase.HasEnded() || state.Shortages.Count < MaxShortages)
        {
            return null;
        }

        var size = TrainingWay.Of(state.Order!.Trial).NetworkSize;
        var reason =
            $"ran out of memory {MaxShortages} times, even with one shard at a time ({state.Shortages.Cause}); "
            + "to keep less in the device's memory at a time, raise trial.shards; "
            + $"to use less memory overall, lower trial.batch_size or {size}; "
            + $"if other programs took the memory, 'divco resume {lease.TrialId}' continues from the last checkpoint";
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
}

/// <summary>The times that a trial's devices have run out of memory in its current run.</summary>
/// <param name="Epoch">The quorum epoch of the last time. 0 if there was none.</param>
/// <param name="Cause">The last time, as a worker described it.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record MemoryShortages(int Count = 0, uint Epoch = 0, string Cause = "");
