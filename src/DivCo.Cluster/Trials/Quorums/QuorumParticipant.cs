namespace DivCo.Cluster.Trials;

/// <summary>
/// The state of one worker in the quorum protocol: the latest quorum epoch that it knows, its training state, and the
/// current action of the device's thread. The methods have no side effects: <see cref="TrainingSession"/> calls them and
/// carries out the actions that they return. The state is kept only in memory, so a restarted process begins with a new one.
/// </summary>
internal sealed record QuorumParticipant(string DeviceId, string Incarnation)
{
    /// <summary>The latest quorum epoch for which the worker was asked to halt. The worker makes no more updates for earlier epochs.</summary>
    public uint Promised { get; init; }

    public QuorumMemberPhase Phase { get; init; }

    /// <summary>The last update in the worker's state, as of the moment when the device's thread stopped. Null if the worker had no state.</summary>
    public QuorumCommit? Commit { get; init; }

    /// <summary>The last Prepare command that the worker accepted.</summary>
    public Prepare? Assignment { get; init; }

    /// <summary>True if the silo is shutting down.</summary>
    public bool Leaving { get; init; }

    public string? LostPeer { get; init; }

    public string Reason { get; init; } = "idle";

    /// <summary>True if the thread last stopped because the training had diverged.</summary>
    public bool HasDiverged { get; init; }

    /// <summary>True if the thread last stopped with <see cref="QuorumExit.LacksGoal"/>.</summary>
    public bool LacksGoal { get; init; }

    public QuorumReport Report =>
        new(Incarnation, Promised, Phase, Commit, Leaving, LostPeer, Reason)
        {
            HasDiverged = HasDiverged && Phase == QuorumMemberPhase.Refused,
            LacksGoal = LacksGoal && Phase == QuorumMemberPhase.Refused,
        };

    /// <summary>True if a thread is using the device, to train or to receive a state.</summary>
    public bool HasThread =>
        Phase is QuorumMemberPhase.Running or QuorumMemberPhase.Halting or QuorumMemberPhase.Syncing;

    /// <summary>
    /// Returns true if other workers may copy this worker's state, because their quorum
    /// starts from it. The state doesn't change until the worker gets the command to train.
    /// </summary>
    public bool MaySend(uint epoch) =>
        Phase == QuorumMemberPhase.Ready && Promised == epoch && Assignment?.Source.Member?.Id == DeviceId;

    /// <summary>Returns true if a received state has the expected hash, so that it may replace the worker's own state.</summary>
    public bool Accepts(string sha256) =>
        Phase == QuorumMemberPhase.Syncing
        && (Assignment!.Source.Commit.Sha256 is "" || Assignment.Source.Commit.Sha256 == sha256);

    /// <summary>Handles a command. Repeated and outdated commands change nothing.</summary>
    public QuorumTransition Handle(QuorumCommand command)
    {
        if (command.Member.Id != DeviceId || command.Member.Incarnation != Incarnation)
        {
            return Refuse(
                $"{command.GetType().Name} of quorum {command.Epoch} was sent to another process of {command.Member.Id}"
            );
        }

        if (command.Epoch < Promised)
        {
            return Refuse(
                $"{command.GetType().Name} of quorum {command.Epoch} is outdated: this worker was already asked to halt for quorum {Promised}"
            );
        }

        return command switch
        {
            Halt halt => HandleHalt(halt),
            _ when command.Epoch > Promised => Refuse(
                $"{command.GetType().Name} of quorum {command.Epoch} arrived before its Halt"
            ),
            Prepare prepare => HandlePrepare(prepare),
            Go when Phase == QuorumMemberPhase.Ready && Assignment is { Rank: >= 0 } => new(
                this with
                {
                    Phase = QuorumMemberPhase.Running,
                    Reason = $"trains from {Commit}",
                },
                QuorumAction.Train
            ),
            RequestStop when Phase == QuorumMemberPhase.Running => new(this, QuorumAction.Stop),
            Go or RequestStop => new(this, QuorumAction.None),
        };
    }

    /// <summary>
    /// Records that the device's thread has stopped, by itself or because it was cancelled. If the worker trains alone
    /// and has just received its state, it must start training immediately. <see cref="HasThread"/> then stays true.
    /// </summary>
    /// <param name="held">The last update in the worker's state now. Ignored if the thread failed.</param>
    /// <exception cref="InvalidOperationException">No thread was running.</exception>
    public QuorumParticipant AfterExit(QuorumExit exit, QuorumCommit? held, string reason, string? lostPeer = null)
    {
        if (!HasThread)
        {
            throw new InvalidOperationException(
                $"The thread of {DeviceId} stopped ({exit}), but none was running in phase {Phase}."
            );
        }

        var isRefusal = exit is QuorumExit.Refused or QuorumExit.Diverged or QuorumExit.LacksGoal;
        var ended = exit switch
        {
            QuorumExit.Failed => QuorumMemberPhase.Failed,
            QuorumExit.Refused or QuorumExit.Diverged or QuorumExit.LacksGoal => QuorumMemberPhase.Refused,
            QuorumExit.Received when Phase == QuorumMemberPhase.Syncing => Assignment!.StartsWithoutGo
                ? QuorumMemberPhase.Running
                : QuorumMemberPhase.Ready,
            QuorumExit.Completed when Phase == QuorumMemberPhase.Running => QuorumMemberPhase.Completed,
            QuorumExit.Stopped when Phase == QuorumMemberPhase.Running => QuorumMemberPhase.Stopped,
            QuorumExit.Received or QuorumExit.Completed or QuorumExit.Stopped => QuorumMemberPhase.PeerLost,
            QuorumExit.Halted or QuorumExit.PeerLost or QuorumExit.Interrupted => QuorumMemberPhase.PeerLost,
        };
        var phase = Phase == QuorumMemberPhase.Halting ? QuorumMemberPhase.Halted : ended;
        return this with
        {
            Phase = phase,
            Commit = exit == QuorumExit.Failed || isRefusal ? null : held,
            HasDiverged = exit == QuorumExit.Diverged,
            LacksGoal = exit == QuorumExit.LacksGoal,
            LostPeer = phase == QuorumMemberPhase.PeerLost ? lostPeer : null,
            Reason = reason,
        };
    }

    private QuorumTransition HandleHalt(Halt halt)
    {
        if (halt.Epoch == Promised)
        {
            return new(this, QuorumAction.None);
        }

        // A running thread can still change the state. So the worker counts as halted only after the thread has stopped.
        return HasThread
            ? new(
                this with
                {
                    Promised = halt.Epoch,
                    Phase = QuorumMemberPhase.Halting,
                    Reason = $"halts for quorum {halt.Epoch}",
                },
                QuorumAction.Cancel
            )
            : new(
                this with
                {
                    Promised = halt.Epoch,
                    Phase = QuorumMemberPhase.Halted,
                    LostPeer = null,
                    Reason = $"halted for quorum {halt.Epoch}",
                },
                QuorumAction.None
            );
    }

    private QuorumTransition HandlePrepare(Prepare prepare)
    {
        if (Phase != QuorumMemberPhase.Halted)
        {
            return Phase == QuorumMemberPhase.Halting
                ? Refuse($"Prepare of quorum {prepare.Epoch} arrived before the thread stopped")
                : new(this, QuorumAction.None);
        }

        var source = prepare.Source;
        if (source.Member?.Id == DeviceId && source.Commit != Commit)
        {
            return Refuse(
                $"cannot be the source of {source.Commit}: this worker holds {Commit?.ToString() ?? "nothing"}"
            );
        }

        // A worker that already has the right state doesn't copy it, even if that state comes from another quorum epoch.
        var hasState = Commit is not null && Commit.Sha256 == source.Commit.Sha256;
        var next = this with { Assignment = prepare, Commit = hasState ? source.Commit : Commit };
        if (!hasState)
        {
            var syncing = next with { Phase = QuorumMemberPhase.Syncing, Reason = $"prepares to train from {source}" };
            return new(syncing, source.Member is null ? QuorumAction.Load : QuorumAction.Receive);
        }

        if (prepare.StartsWithoutGo)
        {
            var running = next with { Phase = QuorumMemberPhase.Running, Reason = $"trains from {source.Commit}" };
            return new(running, QuorumAction.Train);
        }

        var ready = next with { Phase = QuorumMemberPhase.Ready, Reason = $"holds {source.Commit}" };
        return new(ready, QuorumAction.None);
    }

    private QuorumTransition Refuse(string reason) => new(this, QuorumAction.None, reason);
}

/// <summary>
/// The result of handling a command: the worker's new state, and the action that its session
/// must carry out. The details of the action are in <see cref="QuorumParticipant.Assignment"/>.
/// </summary>
/// <param name="Refusal">Why the command was refused, for metrics and logs. Null if it was accepted.</param>
internal sealed record QuorumTransition(QuorumParticipant State, QuorumAction Action, string? Refusal = null);
