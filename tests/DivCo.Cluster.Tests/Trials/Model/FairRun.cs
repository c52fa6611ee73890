using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>
/// A run that continues from any state of the model without further faults: the trial's grain has one activation, messages
/// arrive, and threads notice that peers are gone. The trial must then finish, regardless of what happened before.
/// </summary>
internal static class FairRun
{
    private const int Rounds = 60;

    /// <returns>Null if the trial finished and committed every update exactly once. Otherwise a description of how far it got.</returns>
    public static string? Outcome(QuorumModel model, ModelState state)
    {
        state = state.Copy();
        state.Crashes = 0;
        state.Failures = 0;
        state.Drains = 0;
        state.ActivationFaults = 1;
        state.Leased = (1 << state.Workers.Length) - 1;
        state.Activations = [null, null];
        state.Activations[0] = TrialMoves.Read(state);
        for (var round = 0; round < Rounds; round++)
        {
            state = RunThreads(model, state);
            state = Poll(model, state);
            for (var message = 0; message < state.Messages.Length; message++)
            {
                state = model.Apply(state, new Move(MoveKind.Deliver, message))!;
            }

            if (state.Violation is not null)
            {
                return state.Violation;
            }

            if (state.Record.Phase == QuorumPhase.Finished)
            {
                var members = state.Record.Members.Select(member => state.Workers[ModelWorker.IndexOf(member)]);
                return members.All(member =>
                    member.Holds is not { } holds || History.IsWhole(holds, model.Options.Updates)
                )
                    ? null
                    : "finished with another history";
            }
        }

        return $"still {state.Record.Phase} in epoch {state.Record.Epoch} after {Rounds} rounds: {state.Record.Reason}; "
            + string.Join(
                ", ",
                state.Workers.Select(worker =>
                    $"{worker.Device.Id} {worker.Participant.Phase} in epoch {worker.Participant.Promised}"
                )
            );
    }

    /// <summary>
    /// Makes an activation poll all workers and decide what to do next. If nothing changes, lets all deadlines pass and tries again.
    /// </summary>
    private static ModelState Poll(QuorumModel model, ModelState state)
    {
        var soon = model.Apply(state, new Move(MoveKind.Look), bounded: false)!;
        return
            soon.Version == state.Version
            && soon.Messages.Length == state.Messages.Length
            && ModelHash.Compute(soon) == ModelHash.Compute(state)
            ? model.Apply(state, new Move(MoveKind.LookLate), bounded: false)!
            : soon;
    }

    private static ModelState RunThreads(QuorumModel model, ModelState state)
    {
        for (var worker = 0; worker < state.Workers.Length; worker++)
        {
            while (Next(state, worker, model.Options) is { } move)
            {
                state = model.Apply(state, move)!;
            }
        }

        return state;
    }

    private static Move? Next(ModelState state, int index, ModelOptions options)
    {
        var worker = state.Workers[index];
        if (worker.Thread is not { } thread)
        {
            return null;
        }

        if (thread.Cancelled)
        {
            return new Move(MoveKind.Leave, index);
        }

        if (!thread.Trains)
        {
            return worker.Participant.Assignment!.Source.Member is not { } device ? new Move(MoveKind.Load, index)
                : WorkerMoves.Source(state, worker, options) is not null
                    ? new Move(thread.FirstHalf is null ? MoveKind.ReceiveHalf : MoveKind.ReceiveRest, index)
                : IsGone(state, ModelWorker.IndexOf(device), thread.Epoch) ? new Move(MoveKind.LoseTheSource, index)
                : null;
        }

        if (WorkerMoves.CanCommit(state, thread, options))
        {
            return new Move(MoveKind.Commit, index);
        }

        if (thread.Updates == options.Updates)
        {
            return new Move(MoveKind.Complete, index);
        }

        for (var peer = 0; peer < state.Workers.Length; peer++)
        {
            if (peer != index && (thread.Members & (1 << peer)) != 0 && IsGone(state, peer, thread.Epoch))
            {
                return new Move(MoveKind.LoseAPeer, index, peer);
            }
        }

        return null;
    }

    /// <summary>Returns whether a peer has left this quorum epoch, in which the set of workers is fixed, or will never reach it.</summary>
    private static bool IsGone(ModelState state, int peer, uint epoch)
    {
        var participant = state.Workers[peer].Participant;
        return participant.Promised != epoch
            || participant.Phase is QuorumMemberPhase.PeerLost or QuorumMemberPhase.Failed;
    }
}
