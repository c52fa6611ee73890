using DivCo.Protocol.V1;
using DivCo.Training.Settings;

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
        return failed.AddRemark(
            $"continues over gRPC with the same weights, because the direct route failed ({cause})"
        );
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
}
