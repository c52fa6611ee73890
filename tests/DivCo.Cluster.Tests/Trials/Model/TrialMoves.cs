using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>
/// Events in the trial's activations: they poll the workers, decide, write the record, send commands, die, and restart from the record.
/// </summary>
internal sealed class TrialMoves(ModelState state, ModelOptions options)
{
    private static readonly DateTimeOffset _now = new(2026, 11, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly DateTimeOffset _late = _now + TimeSpan.FromHours(1);
    private static readonly HashSet<string> _none = [];

    public static void AddEnabled(ModelState state, List<Move> moves)
    {
        for (var slot = 0; slot < 2; slot++)
        {
            if (state.Activations[slot] is not { } activation)
            {
                if (state.ActivationFaults > 0 || state.Activations[1 - slot] is null)
                {
                    moves.Add(new Move(MoveKind.Activate, slot));
                }

                continue;
            }

            moves.Add(new Move(MoveKind.Look, slot));
            moves.Add(new Move(MoveKind.LookLate, slot));
            for (var worker = 0; worker < state.Workers.Length; worker++)
            {
                if ((state.Leased & (1 << worker)) != 0)
                {
                    moves.Add(new Move(MoveKind.LookWithout, slot, worker));
                    moves.Add(new Move(MoveKind.LookPast, slot, worker));
                    if (activation.Older[worker] is not null)
                    {
                        moves.Add(new Move(MoveKind.LookBack, slot, worker));
                    }
                }
            }

            if (state.ActivationFaults > 0)
            {
                moves.Add(new Move(MoveKind.ActivationDies, slot));
            }

            if (
                activation.Version == state.Version
                && Rank0(activation, state) is { } rank0
                && Proposal(rank0) is { } proposal
                && proposal != state.Durable
            )
            {
                moves.Add(new Move(MoveKind.WriteCheckpoint, slot));
            }
        }
    }

    public static ModelActivation Read(ModelState state) =>
        new(
            state.Record,
            state.Version,
            new QuorumReport?[state.Workers.Length],
            new QuorumReport?[state.Workers.Length],
            [.. state.Workers.Select(worker => worker.Incarnation)]
        );

    /// <summary>Returns false if the move leads beyond the bounds of the search.</summary>
    public bool Make(Move move, bool bounded)
    {
        var slot = move.Actor;
        switch (move.Kind)
        {
            case MoveKind.Activate:
                state.ActivationFaults -= state.Activations[1 - slot] is null ? 0 : 1;
                state.Activations[slot] = Read(state);
                return true;
            case MoveKind.ActivationDies:
                state.ActivationFaults--;
                state.Activations[slot] = null;
                return true;
            case MoveKind.WriteCheckpoint:
                var thread = Rank0(state.Activations[slot]!, state)!;
                state.Durable = Proposal(thread)!.Value;
                state.Checkpoint = QuorumSource.FromCheckpoint(
                    new CheckpointEntry(
                        "c",
                        "",
                        "",
                        thread.Thread!.Updates / 2,
                        thread.Thread.CommitEpoch,
                        [],
                        "",
                        "",
                        _now
                    ),
                    updatesPerStep: 2
                );
                state.Version++;
                state.Activations[slot] = state.Activations[slot]! with { Version = state.Version };
                return true;
            default:
                return Poll(move, bounded);
        }
    }

    private bool Poll(Move move, bool bounded)
    {
        var polled = ReceiveReports(state.Activations[move.Actor]!, move);
        var late = move.Kind is MoveKind.LookLate or MoveKind.LookPast;
        var decision = QuorumLifecycle.Next(
            polled.State,
            View(polled, move, late ? _late : _now),
            new QuorumSize(options.Min, options.Workers),
            QuorumTimeouts.Default
        );
        decision = options.Mutation switch
        {
            Mutation.TakesAnySource => WithAnySource(decision, polled),
            Mutation.StartsWithoutTheOthers => WithoutGo(decision),
            _ => decision,
        };
        if (bounded && decision.State.Epoch > options.Epochs)
        {
            return false;
        }

        var written = ReferenceEquals(decision.State, polled.State);
        if (!written && polled.Version == state.Version)
        {
            state.Record = decision.State with { Since = _now };
            state.Version++;
            polled = polled with { State = state.Record, Version = state.Version };
            written = true;
        }

        state.Activations[move.Actor] = written ? polled : null;
        if (written || options.Mutation == Mutation.SendsBeforeItWrites)
        {
            Send(decision.Commands);
        }

        return true;
    }

    private ModelActivation ReceiveReports(ModelActivation activation, Move move)
    {
        QuorumReport?[] reports = [.. activation.Reports];
        QuorumReport?[] older = [.. activation.Older];
        int[] incarnations = [.. activation.Incarnations];
        foreach (var worker in state.Workers)
        {
            var i = worker.Index;
            if (
                (state.Leased & (1 << i)) == 0
                || (i == move.Other && move.Kind is MoveKind.LookWithout or MoveKind.LookPast)
            )
            {
                continue;
            }

            if (i == move.Other && move.Kind == MoveKind.LookBack)
            {
                reports[i] = older[i];
                older[i] = null;
                continue;
            }

            var report = worker.Participant.Report;
            if (reports[i] != report)
            {
                older[i] = options.LateReports ? reports[i] : null;
                reports[i] = report;
            }

            incarnations[i] = worker.Incarnation;
        }

        return activation with
        {
            Reports = reports,
            Older = older,
            Incarnations = incarnations,
        };
    }

    private QuorumView View(ModelActivation polled, Move move, DateTimeOffset now)
    {
        var leased = new List<Device>();
        var reports = new Dictionary<string, ReceivedReport>();
        var survivors = false;
        for (var i = 0; i < state.Workers.Length; i++)
        {
            if ((state.Leased & (1 << i)) != 0)
            {
                leased.Add(ModelWorker.DeviceOf(i, polled.Incarnations[i]));
                if (polled.Reports[i] is { } report)
                {
                    var silent = move.Kind == MoveKind.LookPast && move.Other == i;
                    reports[leased[^1].Id] = new ReceivedReport(report, silent ? _now : now);
                    survivors |= report.Commit is not null;
                }
            }
        }

        var checkpoint =
            survivors && options.Mutation == Mutation.SurvivorsBeatCheckpoints
                ? QuorumSource.Beginning
                : state.Checkpoint;
        return new QuorumView(leased, _none, reports, checkpoint, Stop: false, now);
    }

    private void Send(IReadOnlyList<QuorumCommand> commands)
    {
        foreach (var command in commands)
        {
            var key = ModelHash.KeyOf(command);
            if (Array.TrueForAll(state.Messages, message => message.Key != key))
            {
                state.Messages = [.. state.Messages, new SentMessage(command, key)];
            }
        }
    }

    private static QuorumDecision WithAnySource(QuorumDecision decision, ModelActivation polled)
    {
        var first = Array.Find(polled.Reports, report =>
            report is { Phase: QuorumMemberPhase.Halted, Commit: not null } && report.Promised == decision.State.Epoch
        );
        if (decision.State.Phase != QuorumPhase.Syncing || polled.State.Phase != QuorumPhase.Halting || first is null)
        {
            return decision;
        }

        var source = new QuorumSource(
            ModelWorker.DeviceOf(Array.IndexOf(polled.Reports, first), first.Incarnation[0] - '0'),
            null,
            first.Commit!
        );
        return decision with
        {
            State = decision.State with { Source = source },
            Commands =
            [
                .. decision.Commands.Select(command =>
                    command is Prepare prepare ? prepare with { Source = source } : command
                ),
            ],
        };
    }

    /// <summary>Changes a decision so that members train as soon as they have the state, without waiting for the command <see cref="Go"/>.</summary>
    private static QuorumDecision WithoutGo(QuorumDecision decision) =>
        decision.State.Phase != QuorumPhase.Syncing
            ? decision
            : decision with
            {
                State = decision.State with { Phase = QuorumPhase.Running },
                Commands =
                [
                    .. decision.Commands.Select(command =>
                        command is Prepare { Rank: >= 0 } prepare ? prepare with { StartsWithoutGo = true } : command
                    ),
                ],
            };

    /// <summary>
    /// Returns the worker that reports the checkpoints, which is rank 0 of the epoch in the record. Null if that worker isn't training.
    /// </summary>
    private static ModelWorker? Rank0(ModelActivation activation, ModelState state) =>
        activation.State.Phase == QuorumPhase.Running
            ? Array.Find(state.Workers, worker =>
                worker.Thread is { Trains: true } thread
                && thread.Epoch == activation.State.Epoch
                && thread.Members >> worker.Index << worker.Index == thread.Members
            )
            : null;

    private static ulong? Proposal(ModelWorker rank0) =>
        rank0.Thread is { Updates: > 0 } thread && thread.Updates % 2 == 0 && thread.CommitEpoch == thread.Epoch
            ? rank0.Holds
            : null;
}
