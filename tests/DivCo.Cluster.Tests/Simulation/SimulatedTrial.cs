using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// A simulated activation of a trial's grain. The product's own code decides what the trial does, and this
/// class carries the decisions out. After a failure, several nodes may have an activation of the same grain.
/// </summary>
internal sealed class SimulatedTrial(SimulatedCluster cluster, int index, int node, Mistake mistake)
{
    private const int MaxRounds = 12;

    private readonly Dictionary<string, ReceivedReport> _reports = [];
    private long _version = cluster.Records.VersionOf(Key(index));
    private TrialDecision? _last;
    private Blocker? _unwritten;

    public int Index => index;

    public int Node => node;

    public bool IsOvertaken { get; private set; }

    public TrialState State { get; private set; } = cluster.Records.Read<TrialState>(Key(index)) ?? new TrialState();

    public TrialStatus Note => TrialStatus.Create(State, _last, _unwritten, "");

    /// <summary>Number of consecutive calls of <see cref="RunTurn"/> in which the trial was waiting for devices.</summary>
    public int Waits { get; private set; }

    public static string Key(int index) => $"trial/{index}";

    /// <returns>The trial's report. Null if the trial can't store the coordinator's order.</returns>
    public TrialReport? Advance(TrialOrder order)
    {
        if (State.Order is null || TrialLifecycle.IsOfOtherSweep(State, order))
        {
            if (
                !cluster.Folders.Check(order.Identity).IsOwn
                || (State.Order is not null && !Detach("it has another sweep"))
            )
            {
                return null;
            }

            var kept = State with { Order = State.Order is { } old ? old with { Identity = order.Identity } : null };
            State = mistake == Mistake.KeepsTrialsOfEarlierSweep ? kept : TrialLifecycle.Forget(State);
            _reports.Clear();
        }

        if (!Write(TrialLifecycle.ApplyOrder(State, order)))
        {
            return null;
        }

        RunTurn();
        return new TrialReport(
            State.Order?.Run ?? 0,
            State.Phase,
            Note.Reason,
            State.Quorum.Epoch,
            cluster.StepOf(index),
            [],
            [],
            State.Proposals,
            0
        )
        {
            Identity = State.Order?.Identity,
            Waiting = Note.Waiting,
            Conflict = Note.Conflict,
        };
    }

    /// <summary>Records a checkpoint that rank 0 wrote. Returns false if rank 0 must report it again.</summary>
    public bool Propose(uint epoch, CheckpointEntry checkpoint) =>
        !TrialLifecycle.AcceptsReports(State, epoch)
        || State.Proposals.Any(known => known.Name == checkpoint.Name)
        || (CheckFolder().IsOwn && Write(State with { Proposals = [.. State.Proposals, checkpoint] }));

    public void ReportFailure(WorkerFailure failure) => Write(RetryLimit.Count(State, failure, cluster.Now));

    public void RunTurn()
    {
        if (cluster.IsCut(node))
        {
            return; // the pool doesn't answer
        }

        if (State.Order is not null && CheckFolder() is { IsLost: true } lost)
        {
            Detach(lost.Reason);
            return;
        }

        _unwritten = null; // like the grain, show a failed write only until the next turn
        Waits = State is { Order: not null, Phase: TrialPhase.Queued } ? Waits + 1 : 0;
        PoolAnswer? answer = null;
        Lease? seen = null;
        var shouldContinue = State.Order is not null;
        for (var round = 0; shouldContinue && !IsOvertaken && round < MaxRounds; round++)
        {
            var found = ResumePoint.IsNeeded(State) ? ReadFolder() : null;
            if (found is not null && !Write(ResumePoint.Adopt(State, found, cluster.Now)))
            {
                return;
            }

            var state = State;
            var view = Observe(found, ref answer, ref seen);
            _last = TrialLifecycle.Next(state, view with { Announced = cluster.Devices }, QuorumTimeouts.Default);
            if (!Write(_last.State))
            {
                return;
            }

            var isNew = Execute(_last, state.Lease);
            shouldContinue =
                Write(_last.Done ?? State) && !_last.LeavesPool && (isNew || !ReferenceEquals(state, State));
        }
    }

    private Ownership CheckFolder() => cluster.Folders.Check(State.Order!.Identity);

    /// <returns>False if the trial can't store its new state.</returns>
    private bool Detach(string reason)
    {
        var decision = TrialLifecycle.Detach(State, reason);
        Execute(decision, State.Lease);
        _last = null;
        return Write(decision.Done ?? State);
    }

    private FoundCheckpoints ReadFolder()
    {
        if (CheckFolder() is { IsOwn: false } away)
        {
            return FoundCheckpoints.CreateUnavailable(away.Reason);
        }

        var found = cluster.Disk.Scan(index, State);
        return mistake != Mistake.TrustsItsRecord
            ? found
            : new FoundCheckpoints(
                0,
                [.. State.GetKnownCheckpoints().Where(entry => cluster.Disk.Has(index, entry.Name))],
                []
            );
    }

    private TrialView Observe(FoundCheckpoints? found, ref PoolAnswer? answer, ref Lease? seen)
    {
        var order = State.Order!;
        if (State.Phase.HasEnded() || (State.Phase == TrialPhase.Queued && order.Stop))
        {
            return new TrialView(State.Lease, "", null, cluster.Now);
        }

        var resume = found is null ? null : ResumePoint.Choose(State, found);
        resume =
            resume is not null && mistake == Mistake.IgnoresTheHardwareClass
                ? new ResumePoint(resume.Checkpoint)
                : resume?.On(State.Lease?.Devices[0].HardwareClass, order);
        if (resume is { Problem: not null })
        {
            return TrialView.Blocked(resume, cluster.Now);
        }

        if (State.Phase == TrialPhase.Queued)
        {
            return resume!.CreateView(
                State,
                cluster.Pool.Request(resume.CreateRequest($"{index}", State), token: 0),
                cluster.Now
            );
        }

        var lease = State.Lease!;
        answer ??= cluster.Pool.Request(State.CreateRenewal(_reports), lease.Token);
        if (!lease.HasSameDevices(answer.Lease))
        {
            return TrialView.Create(answer, null, cluster.Now);
        }

        if (!ReferenceEquals(seen, State.Lease))
        {
            seen = State.Lease;
            lease.Devices.ToList().ForEach(device => Send(device, null));
        }

        var lost = answer
            .Lost.Concat(lease.Devices.Where(device => !cluster.IsUp(device)).Select(device => device.Id))
            .ToHashSet();
        var durable = resume?.ToSource(order) ?? QuorumSource.Beginning;
        var quorum = new QuorumView(lease.Devices, lost, _reports, durable, order.Stop, cluster.Now);
        var view = TrialView.Create(answer, quorum, cluster.Now);
        return mistake == Mistake.KeepsWhatItHasGrownTo ? view with { Surplus = [] } : view;
    }

    private bool Execute(TrialDecision decision, Lease? lease)
    {
        foreach (var device in decision.Dismiss)
        {
            cluster.WorkerOf(device)?.Dismiss(index);
        }

        if (decision.LeavesPool)
        {
            cluster.Pool.Release($"{index}", lease?.Token ?? 0, decision.KeepsPlace);
        }
        else if (decision.Dismiss.Count > 0)
        {
            cluster.Pool.Shrink($"{index}", lease!.Token, [.. decision.Dismiss.Select(device => device.Id)]);
        }

        var before = decision
            .Commands.Select(command => _reports.GetValueOrDefault(command.Member.Id)?.Report)
            .ToList();
        foreach (var command in decision.Commands)
        {
            Send(command.Member, command);
        }

        return !before.SequenceEqual(
            decision.Commands.Select(command => _reports.GetValueOrDefault(command.Member.Id)?.Report)
        );
    }

    /// <summary>
    /// Sends a command to the worker of a device. If the command is null, only asks for the worker's report. The simulated network may lose the call
    /// or the answer, or deliver the command twice.
    /// </summary>
    private void Send(Device device, QuorumCommand? command)
    {
        if (cluster.FindReachableWorker(node, device) is { } worker && !cluster.Happens(0.02))
        {
            var order = State.Order!;
            var ticket = new WorkerTicket(
                $"{index}",
                order.TrialHash,
                order.Trial,
                order.Resources,
                State.Lease?.Token ?? 0
            )
            {
                Identity = order.Identity,
            };
            var answer = worker.Report(index, ticket, command, cluster.Now);
            if (command is not null && cluster.Happens(0.05))
            {
                answer = worker.Report(index, ticket, command, cluster.Now);
            }

            if (answer is not null && !cluster.Happens(0.02))
            {
                _reports[device.Id] = new ReceivedReport(answer, cluster.Now);
            }
        }
    }

    /// <summary>
    /// Writes the state by compare-and-swap. Returns false if the store is temporarily unavailable or if another activation has written first.
    /// </summary>
    private bool Write(TrialState next)
    {
        if (ReferenceEquals(next, State))
        {
            return true;
        }

        switch (cluster.Records.Write(Key(index), _version, next))
        {
            case Outcome.Written:
                cluster.Log(() =>
                    $"trial {index} at node {node}: {next.Phase}, {next.Quorum.Phase} in epoch {next.Quorum.Epoch}, {next.Reason}"
                );
                if (
                    next.Quorum.Phase is QuorumPhase.Syncing or QuorumPhase.Running
                    && (next.Quorum.Epoch != State.Quorum.Epoch || State.Quorum.Phase == QuorumPhase.Halting)
                )
                {
                    cluster.Invariants.CheckStart(index, next);
                }

                _version = _version + 1;
                State = next;
                _unwritten = null;
                return true;
            case Outcome.Overtaken:
                IsOvertaken = true;
                return false;
            default:
                _unwritten = new Blocker("cannot write: no space left on device");
                return false;
        }
    }
}
