using DivCo.Cluster.Tests.Trials.Model;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// The simulated training threads of all devices. They receive states, compute updates together, write checkpoints, and repeat each report until it's
/// accepted.
/// </summary>
/// <param name="dataHangs">True if reading the data of trial 0 hangs for a while.</param>
internal sealed class SimulatedTraining(
    SimulatedCluster cluster,
    Random chance,
    IReadOnlyList<SimulatedWorker> workers,
    bool dataHangs,
    Mistake mistake
)
{
    public const int Steps = 6;
    private const int Every = 2;

    private readonly List<(int Trial, uint Epoch, SimulatedWorker Rank0, CheckpointEntry Entry)> _unsent = [];

    /// <summary>Runs every device's thread for half a second.</summary>
    public void Train()
    {
        foreach (var worker in workers.Where(worker => cluster.IsUp(worker.Device) && worker.Participant.HasThread))
        {
            if (cluster.FaultyDevices?.TryCompute(worker) == false)
            {
                continue;
            }

            var assignment = worker.Participant.Assignment;
            var epoch = worker.Participant.Promised;
            if (worker.Participant.Phase == QuorumMemberPhase.Halting)
            {
                worker.Leave(QuorumExit.Halted, "halted");
            }
            else if (worker.Participant.Phase == QuorumMemberPhase.Syncing && !Hangs(worker))
            {
                Receive(worker, assignment!.Source, epoch);
            }
            else if (worker.Participant.Phase == QuorumMemberPhase.Running)
            {
                Train(worker, assignment!);
            }
        }
    }

    /// <summary>Returns true if the worker has to wait for the data of trial 0.</summary>
    private bool Hangs(SimulatedWorker worker) =>
        dataHangs
        && !cluster.DataAnswer
        && (
            worker.Trial?.Index == 0
            || (
                mistake == Mistake.ReadsUnderOneLock
                && workers.Any(other =>
                    other.Node == worker.Node
                    && other.Trial?.Index == 0
                    && other.Participant.Phase == QuorumMemberPhase.Syncing
                )
            )
        );

    private void Receive(SimulatedWorker worker, QuorumSource source, uint epoch)
    {
        if (source.Member is not { } member)
        {
            var weights = source.Checkpoint is { } checkpoint
                ? ulong.Parse(checkpoint.StateSha256, null)
                : History.Untrained;
            var isOtherClass = source.Checkpoint is { } saved && saved.HardwareClass != worker.Device.HardwareClass;
            if (isOtherClass && !cluster.HasAllowedInexact)
            {
                cluster.Invariants.Report(
                    $"trial {worker.Trial!.Value.Index} continues {source} on another hardware class"
                );
            }

            worker.Images = cluster.Disk.Images;
            worker.IsInexact = isOtherClass || source.Checkpoint?.IsInexact == true;
            worker.Hold(source.Commit.Epoch, source.Commit.Updates, weights);
            worker.Leave(QuorumExit.Received, "loaded");
        }
        else if (cluster.FindReachableWorker(worker.Node, member) is { } holder && holder.Participant.MaySend(epoch))
        {
            worker.Images = holder.Images;
            worker.IsInexact = holder.IsInexact;
            worker.Hold(source.Commit.Epoch, source.Commit.Updates, holder.Weights);
            worker.Leave(QuorumExit.Received, "received");
        }
        else
        {
            worker.Leave(QuorumExit.PeerLost, "the source is gone", member.Id);
        }
    }

    /// <summary>Lets the workers of a trial (its quorum) compute some updates together, or notice that one of them is missing.</summary>
    private void Train(SimulatedWorker self, Prepare assignment)
    {
        var members = assignment.Members.Select(member => cluster.FindReachableWorker(self.Node, member)).ToList();
        var missing = members.FindIndex(worker =>
            worker?.Participant is not { Phase: QuorumMemberPhase.Running } participant
            || participant.Promised != assignment.Epoch
            || cluster.FaultyDevices?.IsStuck(worker) == true
        );
        if (missing >= 0)
        {
            self.Alone++;
            if (self.Alone > 4)
            {
                self.Leave(QuorumExit.PeerLost, "lost a peer", assignment.Members[missing].Id);
            }

            return;
        }

        self.Alone = 0;
        if (members.Any(worker => worker!.Device.HardwareClass != self.Device.HardwareClass))
        {
            cluster.Invariants.Report($"trial {self.Trial!.Value.Index} trains on two hardware classes at once");
        }

        if (assignment.Rank != 0 || !MayWrite(self))
        {
            return;
        }

        // Trials need time to grow, and others to starve.
        if (cluster.GrowsTrials && self.Holds!.Updates < Steps && !self.StopRequested && chance.Next(15) > 0)
        {
            return;
        }

        var rank0 = self;
        var index = self.Trial!.Value.Index;
        for (var update = chance.Next(3); update >= 0 && rank0.Holds!.Updates < Steps && !rank0.StopRequested; update--)
        {
            // If a worker is killed while an update is committed, some workers have the update and others don't.
            var torn = members.Count > 1 && cluster.Happens(0.05) ? chance.Next(members.Count) : -1;
            foreach (var (rank, worker) in members.Index())
            {
                if (rank != torn)
                {
                    worker!.Hold(
                        assignment.Epoch,
                        worker.Holds!.Updates + 1,
                        History.Append(worker.Weights, (int)worker.Holds.Updates, 0)
                    );
                }
            }

            if (torn >= 0)
            {
                cluster.Kill(members[chance.Next(members.Count)]!.Node);
                return;
            }

            if (rank0.Holds.Updates % Every == 0)
            {
                Record(rank0, index, assignment.Epoch);
            }
        }

        if ((rank0.Holds!.Updates == Steps || rank0.StopRequested) && _unsent.All(pending => pending.Rank0 != rank0))
        {
            // Write a checkpoint that was due when an earlier quorum broke.
            if (
                assignment.Source.Checkpoint?.Step != rank0.Holds.Updates
                && !cluster.Disk.Has(index, CheckpointName.Format((int)rank0.Holds.Updates, assignment.Epoch))
            )
            {
                Record(rank0, index, assignment.Epoch);
                return;
            }

            members.ForEach(worker =>
                worker!.Leave(rank0.Holds.Updates == Steps ? QuorumExit.Completed : QuorumExit.Stopped, "done")
            );
        }
    }

    private bool MayWrite(SimulatedWorker worker) => cluster.Folders.Check(worker.Trial!.Value.Ticket.Identity).IsOwn;

    private void Record(SimulatedWorker rank0, int trial, uint epoch)
    {
        if (!MayWrite(rank0))
        {
            return;
        }

        cluster.Folders.CheckWriter("a worker", rank0.Images);
        cluster.Log(() => $"trial {trial} writes the checkpoint of step {rank0.Holds!.Updates} in epoch {epoch}");
        _unsent.Add((trial, epoch, rank0, cluster.Disk.Write(trial, (int)rank0.Holds!.Updates, epoch, rank0)));
    }

    /// <summary>Lets each trial's rank 0 save its state, as it does on SIGTERM. Nobody receives the reports.</summary>
    public void SaveAll()
    {
        foreach (var worker in workers)
        {
            if (worker is { Participant: { Phase: QuorumMemberPhase.Running, Assignment.Rank: 0 }, Holds.Updates: > 0 })
            {
                Record(worker, worker.Trial!.Value.Index, worker.Participant.Promised);
            }
        }
    }

    /// <summary>Repeats each report of a checkpoint until the trial accepts it, or until the quorum that wrote the checkpoint is over.</summary>
    public void SendReports() =>
        _unsent.RemoveAll(pending =>
            pending.Rank0.Participant.Promised != pending.Epoch
            || pending.Rank0.Participant.Phase != QuorumMemberPhase.Running
            || (
                !cluster.Happens(0.1)
                && cluster.IsUp(pending.Rank0.Device)
                && cluster.TrialOf(pending.Trial, pending.Rank0.Node).Propose(pending.Epoch, pending.Entry)
            )
        );

    /// <summary>Drops the reports of a dead node.</summary>
    public void Forget(int node) => _unsent.RemoveAll(pending => pending.Rank0.Node == node);
}
