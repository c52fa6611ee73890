using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>Pure functions that keep a trial on gRPC after a fault of the direct route, for the rest of its run and on any workers.</summary>
internal static class RouteFallback
{
    /// <summary>Records a fault. Several workers may report it, so only the first report counts.</summary>
    public static TrialState Record(TrialState state, string cause)
    {
        if (state.Order is null || state.Phase.HasEnded() || state.HasRouteFailed)
        {
            return state;
        }

        var failed = state with { HasRouteFailed = true };
        return failed.AddWarning(
            $"continues over gRPC with the same weights, because the direct route failed ({cause})"
        );
    }

    /// <summary>Returns the decision that gives up direct copies between GPUs before they can end a trial. Null if the trial keeps its route.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        var gpus = (view.Lease ?? state.Lease)?.Devices.Count(device => device.Driver != "") ?? 0;
        if (gpus < 2 || state.Phase.HasEnded() || state.HasRouteFailed)
        {
            return null;
        }

        if (!SweepSpecRules.WantsDirectRoute(state.Order!.Resources, isOnGpus: true) || !KeepsFailing(state))
        {
            return null;
        }

        const string Warning =
            "exchanges its gradients through the host from now on, with the same weights, in case copies between its GPUs have caused its failures; "
            + "to start that way, set resources.route: grpc";
        return new(state.AddWarning(Warning) with { HasRouteFailed = true }, "");
    }

    /// <summary>Returns the resources with the route that the trial's workers use now.</summary>
    public static Resources Apply(TrialState state, Resources resources)
    {
        if (!state.HasRouteFailed)
        {
            return resources;
        }

        var changed = resources.Clone();
        changed.Route = SweepSpecRules.GrpcRoute;
        return changed;
    }

    /// <summary>Returns true before a trial's last try, because the host is much slower, and most failures have other causes.</summary>
    private static bool KeepsFailing(TrialState state) =>
        state
            is { Crashes.IsLastTry: true }
                or { Retries: { Training.Count: RetryLimit.MaxTries - 1, Last.HasEnded: true } }
                or { Quorum.Failures: >= TrialLifecycle.MaxFailures - 1, Retries.Last: null or { MemoryAdvice: null } }
        || TrainingWay.Of(state.Order?.Trial).LeavesDirectRoute(state.Retries.Hangs);
}
