namespace DivCo.Cluster.Trials;

/// <summary>
/// The grain that passes commands to a device's <see cref="TrainingSession"/>. Its key is
/// the device id. Every call is short, because the work runs on the device's own thread.
/// </summary>
public interface IWorkerGrain : IGrainWithStringKey
{
    /// <inheritdoc cref="TrainingSession.Report"/>
    Task<QuorumReport?> Report(WorkerTicket ticket, QuorumCommand? command);

    /// <summary>Frees the device after its trial has ended.</summary>
    /// <param name="save">True to save the worker's state first, unless a checkpoint has it already.</param>
    Task Dismiss(string trialId, bool save);
}
