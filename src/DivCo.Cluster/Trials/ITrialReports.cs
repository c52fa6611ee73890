using DivCo.Api.V1;
using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>The part of the trial's grain that its workers call. The key is the trial's id.</summary>
public interface ITrialReports : ILeaseHolder
{
    /// <summary>
    /// Records losses from rank 0, ordered by step. A report of the trial's first step has the metrics of its start.
    /// Skips losses that are already recorded, so a call can be repeated.
    /// Returns null if the losses are stored, or if they're ignored because they come from an earlier quorum (set of
    /// workers). Otherwise returns the reason why they can't be written now. The caller must then retry.
    /// </summary>
    /// <param name="validations">The <see cref="Engine.Training.StepReport.Validated"/> metrics of those of the steps that have any.</param>
    Task<Blocker?> Report(
        uint epoch,
        (int Step, Dictionary<string, double> Metrics)[] losses,
        Dictionary<int, Dictionary<string, double>>? validations = null
    );

    /// <summary>
    /// Records a checkpoint that rank 0 has written. Ignores a checkpoint of an earlier quorum. Returns null or a reason, like <see cref="Report"/>.
    /// </summary>
    Task<Blocker?> Propose(uint epoch, CheckpointEntry checkpoint);

    /// <summary>Records skipped updates. A call can be repeated. Returns null or a reason, like <see cref="Report"/>.</summary>
    Task<Blocker?> ReportSkips(uint epoch, TrialSkip[] skips);

    /// <summary>Records a warning for users, such as the tensors that a worker has taken from the trial's source. A call can be repeated.</summary>
    Task ReportWarning(string warning);

    /// <summary>Records the warning on the state that a Python step hasn't declared, in place of an earlier one.</summary>
    Task ReportCarriedState(string warning);

    /// <summary>Records a fault of the direct route, so that later quorums use gRPC.</summary>
    Task ReportRouteFault(string cause);

    /// <summary>
    /// Records a worker's failure. A call can be repeated. Returns after the trial has polled its workers, so it knows if that worker is leaving.
    /// </summary>
    Task ReportFailure(WorkerFailure failure);
}
