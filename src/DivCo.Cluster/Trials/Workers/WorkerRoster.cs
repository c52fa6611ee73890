using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The workers on a trial's devices. Requests go to all of them at once, each with a deadline. A worker that doesn't
/// answer counts as missing and gets no other request until it answers. So a worker that hangs doesn't delay the others.
/// </summary>
internal sealed class WorkerRoster(IGrainFactory grains, ActiveSilos silos, TimeProvider time)
{
    private static readonly TimeSpan _deadline = TimeSpan.FromSeconds(1);

    private readonly Dictionary<string, ReceivedReport> _reports = [];
    private readonly Dictionary<Device, Task> _pending = [];

    /// <summary>The latest report of each worker, by device id.</summary>
    public IReadOnlyDictionary<string, ReceivedReport> Reports => _reports;

    /// <summary>Requests a report from the worker on each leased device.</summary>
    public async Task Poll(string trialId, TrialState state)
    {
        var ticket = Ticket(trialId, state);
        await Task.WhenAll(
            state
                .Lease!.Devices.Where(device => silos.Contains(device.Silo))
                .Select(device => Send(device, worker => worker.Report(ticket, command: null)))
        );
    }

    /// <summary>Sends commands. Returns true if a worker reported something new.</summary>
    public async Task<bool> SendCommands(string trialId, TrialState state, IReadOnlyList<QuorumCommand> commands)
    {
        var reports = commands
            .Select(command => command.Member.Id)
            .Distinct()
            .ToDictionary(id => id, id => _reports.GetValueOrDefault(id)?.Report);
        var ticket = Ticket(trialId, state);
        await Task.WhenAll(
            commands
                .Where(command => silos.Contains(command.Member.Silo))
                .GroupBy(command => command.Member)
                .Select(async member =>
                {
                    foreach (var command in member)
                    {
                        await Send(member.Key, worker => worker.Report(ticket, command));
                    }
                })
        );
        return reports.Any(entry => _reports.GetValueOrDefault(entry.Key)?.Report.IsNews(entry.Value) == true);
    }

    /// <summary>Makes the workers on these devices leave the trial and delete its state. Used when the trial ends or gives devices back.</summary>
    public Task Dismiss(string trialId, IReadOnlyList<Device> devices, bool save)
    {
        // The user may install what a worker has lacked, and resume the trial.
        foreach (var device in devices)
        {
            if (_reports.GetValueOrDefault(device.Id) is { Report.Fitness: not null } old)
            {
                _reports[device.Id] = old with { Report = old.Report with { Fitness = null } };
            }
        }

        return Task.WhenAll(
            devices
                .Where(device => silos.Contains(device.Silo))
                .Select(device => InTime(Receive(device, async worker =>
                        {
                            await worker.Dismiss(trialId, save);
                            return null;
                        })))
        );
    }

    private static WorkerTicket Ticket(string trialId, TrialState state) =>
        new(
            trialId,
            state.Order!.TrialHash,
            state.Order.Trial,
            RouteFallback.Apply(state, state.Order.Resources),
            state.Lease!.Token
        )
        {
            Hangs = state.Retries.Hangs,
            UnmeasuredUntil = state.Retries.UnmeasuredUntil,
            HasRetried = state.Retries.Last is not null,
            Stop = state.MustHalt,
            IsOutOfTime = state.Order.StopsAs == Api.V1.State.CutShort,
            Inexact = state.Order.Inexact,
            Trace = state.Trace,
            Identity = state.Order.Identity,
            PauseStep = state.Order.PauseStep,
            EarlyTerminate = state.Order.EarlyTerminate,
            WatchedMetric = state.Order.WatchedMetric,
            IsInSearch = state.Order.IsInSearch,
            Goals = state.Order.Goals,
        };

    private Task Send(Device device, Func<IWorkerGrain, Task<QuorumReport?>> request)
    {
        if (_pending.GetValueOrDefault(device) is { IsCompleted: false })
        {
            return Task.CompletedTask;
        }

        return InTime(_pending[device] = Receive(device, request));
    }

    private async Task InTime(Task answer) =>
        await answer
            .WaitAsync(_deadline, time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

    /// <summary>Sends a request and stores the answer when it arrives. Never throws.</summary>
    private async Task Receive(Device device, Func<IWorkerGrain, Task<QuorumReport?>> request)
    {
        try
        {
            if (await request(grains.GetGrain<IWorkerGrain>(device.Id)) is { } report)
            {
                _reports[device.Id] = new ReceivedReport(report, time.GetUtcNow());
            }
        }
        catch (Exception)
        {
            // The worker's silo is down or doesn't respond. The trial's decision takes the age of the last report into account.
        }
    }
}
