using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>
/// The product's own state machines for trials and workers, connected by a simulated network that
/// loses, delays and repeats messages. Workers may commit an update at any moment. There's no event for
/// a pause, because the search can already leave any worker or activation idle for any length of time.
/// </summary>
internal sealed class QuorumModel(ModelOptions options)
{
    public ModelOptions Options => options;

    public ModelState Initial()
    {
        var members = Enumerable.Range(0, options.Members).Select(i => ModelWorker.DeviceOf(i, 0)).ToList();
        var source = new QuorumSource(null, null, QuorumCommit.Beginning);
        var record = new QuorumState
        {
            Epoch = 1,
            Phase = QuorumPhase.Running,
            Candidates = members,
            Members = members,
            Source = source,
        };
        var state = new ModelState
        {
            Record = record,
            Activations = [null, null],
            Workers = [.. Enumerable.Range(0, options.Workers).Select(i => ModelWorker.Fresh(i, 0))],
            Leased = (1 << options.Members) - 1,
            Crashes = options.Crashes,
            Failures = options.Failures,
            Drains = options.Drains,
            ActivationFaults = options.Activations,
        };
        for (var rank = 0; rank < options.Members; rank++)
        {
            var commit = QuorumCommit.Beginning with { Sha256 = History.Sha256(History.Untrained) };
            var participant = state.Workers[rank].Participant with
            {
                Promised = 1,
                Phase = QuorumMemberPhase.Ready,
                Commit = commit,
                Assignment = new Prepare(members[rank], 1, members, rank, source),
            };
            state.Workers[rank] = state.Workers[rank] with { Participant = participant, Holds = History.Untrained };
            new WorkerMoves(state, options).Deliver(new Go(members[rank], 1));
        }

        state.Activations[0] = TrialMoves.Read(state);
        return state;
    }

    public List<Move> Moves(ModelState state)
    {
        var moves = new List<Move>();
        for (var worker = 0; worker < options.Workers; worker++)
        {
            WorkerMoves.AddEnabled(state, worker, options, moves);
        }

        for (var message = 0; message < state.Messages.Length; message++)
        {
            moves.Add(new Move(MoveKind.Deliver, message));
        }

        TrialMoves.AddEnabled(state, moves);
        return moves;
    }

    /// <summary>Returns the state after a move. Null if that state is beyond the bounds of the search.</summary>
    public ModelState? Apply(ModelState state, Move move, bool bounded = true)
    {
        var next = state.Copy();
        if (move.Kind <= MoveKind.ActivationDies || move.Kind is MoveKind.WriteCheckpoint)
        {
            return new TrialMoves(next, options).Make(move, bounded) ? next : null;
        }

        if (move.Kind == MoveKind.Deliver)
        {
            new WorkerMoves(next, options).Deliver(next.Messages[move.Actor].Command);
        }
        else
        {
            new WorkerMoves(next, options).Make(move);
        }

        return next;
    }

    public static string Describe(ModelState state, Move move) =>
        move.Kind == MoveKind.Deliver
            ? $"{Describe(state.Messages[move.Actor].Command)} arrives at {state.Messages[move.Actor].Command.Member.Id}"
        : move.Kind <= MoveKind.ActivationDies || move.Kind == MoveKind.WriteCheckpoint
            ? $"activation {move.Actor}: {move.Kind}{(move.Kind is MoveKind.LookWithout or MoveKind.LookBack or MoveKind.LookPast ? $" {(char)('a' + move.Other)}" : "")}"
        : $"{(char)('a' + move.Actor)}: {move.Kind}";

    private static string Describe(QuorumCommand command) =>
        command is Prepare prepare
            ? $"Prepare({prepare.Epoch}, on {string.Join("", prepare.Members.Select((Device member) => member.Id[0]))} from {prepare.Source})"
            : $"{command.GetType().Name}({command.Epoch})";
}
