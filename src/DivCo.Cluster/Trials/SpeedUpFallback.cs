using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that turn off a speed-up of GPUs before it can end a trial. Nobody knows what has crashed a process or broken its context, so the
/// trial goes without for the rest of its run. The weights stay the same.
/// </summary>
internal static class SpeedUpFallback
{
    /// <summary>Returns the decision that gives up a speed-up. Null if the trial keeps those that it has.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        var gpus = (view.Lease ?? state.Lease)?.Devices.Count(device => device.Driver != "") ?? 0;
        if (gpus == 0 || state.Phase.HasEnded())
        {
            return null;
        }

        var resources = ChooseResources(state);
        if (resources.CudaGraphs && IsBuiltIn(state) && HasFailed(state))
        {
            const string Remark =
                "continues without CUDA graphs and with the same weights, in case they have caused its failure; "
                + "to start that way, set resources.cuda_graphs: false";
            return new(state.AddRemark(Remark) with { HaveGraphsFailed = true }, "");
        }

        var isDirect = gpus > 1 && !state.HasRouteFailed && SweepSpecRules.WantsDirectRoute(resources, isOnGpus: true);
        if (isDirect && KeepsFailing(state))
        {
            const string Remark =
                "exchanges its gradients through the host from now on, with the same weights, in case copies between its GPUs have caused its failures; "
                + "to start that way, set resources.route: grpc";
            return new(state.AddRemark(Remark) with { HasRouteFailed = true }, "");
        }

        return null;
    }

    /// <summary>Returns the resources of <see cref="ShortageLimit"/>, without graphs if they have failed. <see cref="RouteFallback"/> sets the route.</summary>
    public static Resources ChooseResources(TrialState state)
    {
        var resources = ShortageLimit.ChooseResources(state);
        if (!state.HaveGraphsFailed)
        {
            return resources;
        }

        var changed = resources.Clone();
        changed.CudaGraphs = false;
        return changed;
    }

    private static bool IsBuiltIn(TrialState state) =>
        TrainingWay.Of(state.Order!.Trial).Runtime == TrialRuntime.Libtorch;

    private static bool HasFailed(TrialState state) =>
        state.Crashes.Count > 0 || state.Faults.Open.Count > 0 || state.Quorum.Failures > 0;

    /// <summary>
    /// Returns true before a trial's last try, because the host is much slower, and most failures have other causes. A lack of memory has its own
    /// remedy. One hang is enough, because the next one would take an hour. But NCCL has its own deadline, so a step's hangs are its own.
    /// </summary>
    private static bool KeepsFailing(TrialState state) =>
        state
            is { Crashes.IsLastTry: true }
                or { Retries: { Training.Count: RetryLimit.MaxTries - 1, Last.HasEnded: true } }
                or {
                    Quorum.Failures: >= TrialLifecycle.MaxFailures - 1,
                    Shortages.Count: < ShortageLimit.MaxShortages - 1
                }
        || (state.Faults.Hangs > 0 && IsBuiltIn(state));
}
