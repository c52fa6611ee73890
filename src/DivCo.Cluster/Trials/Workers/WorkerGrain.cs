using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Collectives;

namespace DivCo.Cluster.Trials;

[KeepAlive, DevicePlacement]
internal sealed class WorkerGrain(LocalDevices devices, ServerOptions options, LoggedSweeps logged, ExchangeHub hub)
    : Grain,
        IWorkerGrain
{
    private TrainingSession Session => devices.GetSession(this.GetPrimaryKeyString());

    public Task<QuorumReport?> Report(WorkerTicket ticket, QuorumCommand? command)
    {
        logged.Add(ticket.GetClaim(options));
        hub.NoteIdentity(ticket.TrialId, ticket.Identity ?? "");
        return Task.FromResult(Session.Report(ticket, command));
    }

    public Task Dismiss(string trialId, bool save)
    {
        Session.Dismiss(trialId, save);
        return Task.CompletedTask;
    }
}
