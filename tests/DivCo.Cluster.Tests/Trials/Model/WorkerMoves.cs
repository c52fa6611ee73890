using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>Events in the workers, their threads and their processes. Each method checks the invariants that its event could violate.</summary>
internal sealed class WorkerMoves(ModelState state, ModelOptions options)
{
    public static void AddEnabled(ModelState state, int index, ModelOptions options, List<Move> moves)
    {
        void Add(MoveKind kind, int other = 0) => moves.Add(new Move(kind, index, other));

        var worker = state.Workers[index];
        if ((state.Leased & (1 << index)) == 0)
        {
            Add(MoveKind.Lease);

            return;
        }

        if (state.Crashes > 0)
        {
            Add(MoveKind.WorkerDies);
        }

        if (state.Drains > 0 && !worker.Participant.Leaving)
        {
            Add(MoveKind.Drain);
        }

        if (worker.Thread is not { } thread)
        {
            return;
        }

        if (state.Failures > 0)
        {
            Add(MoveKind.ThreadFails);
        }

        if (thread.Trains && CanCommit(state, thread, options))
        {
            Add(MoveKind.Commit);
        }

        if (thread.Cancelled)
        {
            Add(MoveKind.Leave);
        }
        else if (thread.Trains)
        {
            if (thread.Updates == options.Updates)
            {
                Add(MoveKind.Complete);
            }

            for (var peer = 0; peer < state.Workers.Length; peer++)
            {
                if (peer != index && (thread.Members & (1 << peer)) != 0)
                {
                    Add(MoveKind.LoseAPeer, peer);
                }
            }
        }
        else if (worker.Participant.Assignment!.Source.Member is null)
        {
            Add(MoveKind.Load);
        }
        else
        {
            Add(MoveKind.LoseTheSource);
            if (Source(state, worker, options) is not null)
            {
                Add(thread.FirstHalf is null ? MoveKind.ReceiveHalf : MoveKind.ReceiveRest);
            }
        }
    }

    /// <summary>
    /// Returns whether the thread can commit: all members have sent their gradients.
    /// The commit itself may follow at any later time, as if the gradients had arrived late.
    /// </summary>
    public static bool CanCommit(ModelState state, ModelThread thread, ModelOptions options)
    {
        for (var member = 0; member < state.Workers.Length; member++)
        {
            if ((thread.Members & (1 << member)) != 0 && state.ContributedBy(thread.Epoch, member) <= thread.Updates)
            {
                return false;
            }
        }

        return thread.Updates < options.Updates;
    }

    /// <summary>
    /// Returns the worker that sends its state to <paramref name="worker"/>. Null if the sender isn't allowed to do so at the moment.
    /// </summary>
    public static ModelWorker? Source(ModelState state, ModelWorker worker, ModelOptions options)
    {
        var assignment = worker.Participant.Assignment!;
        var source = state.Workers[ModelWorker.IndexOf(assignment.Source.Member!)];
        var maySend =
            source.Participant.MaySend(assignment.Epoch)
            || (options.Mutation == Mutation.StartsWithoutTheOthers && source.Thread?.Epoch == assignment.Epoch);
        return source.Device == assignment.Source.Member && maySend ? source : null;
    }

    public void Make(Move move)
    {
        var worker = state.Workers[move.Actor];
        var thread = worker.Thread;
        switch (move.Kind)
        {
            case MoveKind.Commit:
                Commit(worker, thread!);
                break;
            case MoveKind.LoseAPeer:
                Leave(worker, QuorumExit.PeerLost, Held(worker), ModelWorker.DeviceOf(move.Other, 0).Id);
                break;
            case MoveKind.Complete:
                Leave(worker, QuorumExit.Completed, Held(worker));
                break;
            case MoveKind.Leave:
                Leave(worker, QuorumExit.Halted, Held(worker));
                break;
            case MoveKind.ReceiveHalf:
                Put(
                    worker with
                    {
                        Thread = thread! with { FirstHalf = Source(state, worker, options)!.Holds },
                        Holds = options.Mutation == Mutation.CopiesInPlace ? History.Torn : worker.Holds,
                    }
                );
                break;
            case MoveKind.ReceiveRest:
                var whole = Source(state, worker, options)!.Holds;
                Receive(worker, whole == thread!.FirstHalf ? whole!.Value : History.Torn);
                break;
            case MoveKind.LoseTheSource:
                Leave(worker, QuorumExit.PeerLost, Held(worker), worker.Participant.Assignment!.Source.Member!.Id);
                break;
            case MoveKind.Load:
                Receive(
                    worker,
                    worker.Participant.Assignment!.Source.Checkpoint is null ? History.Untrained : state.Durable
                );
                break;
            case MoveKind.ThreadFails:
                state.Failures--;
                Leave(worker with { Holds = null }, QuorumExit.Failed, null);
                break;
            case MoveKind.WorkerDies:
                state.Crashes--;
                Put(ModelWorker.Fresh(worker.Index, worker.Incarnation + 1));
                break;
            case MoveKind.Drain:
                state.Drains--;
                Put(worker with { Participant = worker.Participant with { Leaving = true } });
                break;
            case MoveKind.Lease:
                state.Leased |= 1 << worker.Index;
                break;
        }
    }

    public void Deliver(QuorumCommand command)
    {
        var worker = state.Workers[ModelWorker.IndexOf(command.Member)];
        var before = worker.Participant;
        if (options.Mutation == Mutation.BreaksItsPromise && command is not Halt && command.Epoch < before.Promised)
        {
            before = before with { Promised = command.Epoch };
        }

        var step = before.Handle(command);
        if (step.Refusal is not null)
        {
            return;
        }

        worker = worker with { Participant = step.State };
        switch (step.Action)
        {
            case QuorumAction.Cancel when options.Mutation == Mutation.AnswersBeforeTheThreadLeft:
                worker = worker with
                {
                    Participant = step.State with { Phase = QuorumMemberPhase.Halted, Commit = Held(worker) },
                    Thread = worker.Thread! with { Cancelled = true },
                };
                break;
            case QuorumAction.Cancel:
                worker = worker with { Thread = worker.Thread! with { Cancelled = true } };
                break;
            case QuorumAction.Receive or QuorumAction.Load:
                worker = worker with { Thread = new ModelThread(false, command.Epoch, 0, 0, 0, null, false) };
                break;
            case QuorumAction.Train:
                worker = Start(worker, command.Epoch);
                break;
        }

        Put(worker);
    }

    private ModelWorker Start(ModelWorker worker, uint epoch)
    {
        var commit = worker.Participant.Commit!;
        var members = worker.Participant.Assignment!.Members.Aggregate(0, (mask, member) =>
            mask | (1 << ModelWorker.IndexOf(member))
        );
        var updates = (int)commit.Updates;
        if (options.Mutation == Mutation.RedoesTheStep)
        {
            updates -= updates % 2;
        }

        QuorumInvariants.CheckStart(state, worker, epoch, members, options);
        state.Contribute(epoch, worker.Index, updates + 1);
        return worker with { Thread = new ModelThread(true, epoch, members, commit.Epoch, updates, null, false) };
    }

    private void Commit(ModelWorker worker, ModelThread thread)
    {
        QuorumInvariants.CheckCommit(state, worker, thread);
        var epoch = options.Mutation == Mutation.ComparesCountsOnly ? 0 : thread.Epoch;
        state.Contribute(thread.Epoch, worker.Index, thread.Updates + 2);
        Put(
            worker with
            {
                Holds = History.Append(
                    worker.Holds!.Value,
                    thread.Updates,
                    options.BitsDependOnEpoch ? thread.Epoch : 0
                ),
                Thread = thread with { Updates = thread.Updates + 1, CommitEpoch = epoch },
            }
        );
    }

    private void Receive(ModelWorker worker, ulong received)
    {
        var source = worker.Participant.Assignment!.Source;
        var hash = History.Sha256(received);
        if (worker.Participant.Accepts(hash))
        {
            Leave(worker with { Holds = received }, QuorumExit.Received, source.Commit with { Sha256 = hash });
        }
        else
        {
            Leave(worker, QuorumExit.PeerLost, Held(worker), source.Member?.Id);
        }
    }

    private void Leave(ModelWorker worker, QuorumExit how, QuorumCommit? held, string? lostPeer = null)
    {
        // Some mutations of the protocol report the end of a thread too early, so the participant already knows it.
        var participant = worker.Participant.HasThread
            ? worker.Participant.AfterExit(how, held, "", lostPeer)
            : worker.Participant;
        worker = worker with { Participant = participant, Thread = null };

        // If the worker needn't wait for the other members, it starts to train as soon as it has received the state.
        Put(how == QuorumExit.Received && participant.HasThread ? Start(worker, participant.Promised) : worker);
    }

    /// <summary>
    /// Returns the last update that the worker has committed. While its thread receives a new state, the previous state still counts.
    /// </summary>
    private static QuorumCommit? Held(ModelWorker worker) =>
        worker.Thread is { Trains: true } thread
            ? new QuorumCommit(thread.CommitEpoch, thread.Updates, History.Sha256(worker.Holds!.Value))
            : worker.Participant.Commit;

    private void Put(ModelWorker worker) => state.Workers[worker.Index] = worker.Noted();
}
