using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that make a trial's decisions. Decisions about its quorum, the set of workers that train
/// it, come from <see cref="QuorumLifecycle"/>. The grain saves the new state, then carries out the decision.
/// </summary>
internal static class TrialLifecycle
{
    /// <summary>
    /// A run fails if this many quorums in a row end because a worker failed, and the trial makes no progress in between.
    /// <see cref="CrashLimit"/> counts lost silos.
    /// </summary>
    public const int MaxFailures = 3;

    /// <summary>Returns the trial's next decision. The grain carries it out and asks again, until there is nothing more to do.</summary>
    public static TrialDecision Next(TrialState state, TrialView view, QuorumTimeouts timeouts)
    {
        if (ServerChoice.Check(state, view) is { } choice)
        {
            return choice;
        }

        if (RouteFallback.Check(state, view) is { } fallback)
        {
            return fallback;
        }

        if (CrashLimit.Check(state, view) is { } crash)
        {
            return crash;
        }

        var decision = RetryLimit.Check(state, view)
            ?? state.Phase switch
            {
                TrialPhase.Queued => NextWhileQueued(state, view),
                TrialPhase.Running => NextWhileRunning(state, view, timeouts),
                TrialPhase.Stopped or TrialPhase.Succeeded or TrialPhase.Failed or TrialPhase.Paused => NextAfterEnd(
                    state
                ),
            };
        return CrashLimit.Track(decision, view);
    }

    /// <summary>
    /// Returns the decision of a trial whose sweep's folder is gone or has another sweep. Its workers drop their state, because
    /// there is no place to save it. If the folder comes back, the trial continues from its checkpoints.
    /// </summary>
    public static TrialDecision Detach(TrialState state, string reason)
    {
        if (state.Phase.HasEnded())
        {
            return NextAfterEnd(state) with { WorkersSave = false };
        }

        var waiting = Requeue(state, $"is detached, because {reason}") with
        {
            Quorum = new QuorumState { Epoch = state.Quorum.Epoch },
            Crashes = new ServerCrashes(),
        };
        return new(state, "")
        {
            Dismiss = state.Lease?.Devices ?? [],
            LeavesPool = true,
            Done = waiting.Reason == state.Reason && state.Lease is null ? null : waiting,
        };
    }

    /// <summary>Returns true if instructions come from another sweep with the same id. The trial then needs <see cref="Forget"/> first.</summary>
    public static bool IsOfOtherSweep(TrialState state, TrialOrder order) =>
        state.Order is { } known && known.Identity != order.Identity;

    /// <summary>Returns the state for a trial of another sweep with the same id. The quorum epoch stays, so that late reports of the old workers don't count.</summary>
    public static TrialState Forget(TrialState state) =>
        new() { Quorum = new QuorumState { Epoch = state.Quorum.Epoch } };

    /// <summary>
    /// Applies the coordinator's instructions: a new run, a stop, or a changed
    /// list of checkpoints. Returns the same state object if nothing has changed.
    /// </summary>
    public static TrialState ApplyOrder(TrialState state, TrialOrder order)
    {
        if (order.Run < state.Order?.Run)
        {
            return state;
        }

        // The quorum epoch keeps increasing over all runs, even after a record was lost. So workers and trial can recognize outdated messages.
        var epoch = Math.Max(
            state.Quorum.Epoch,
            order.Checkpoints.Select(checkpoint => checkpoint.Epoch).DefaultIfEmpty().Max()
        );
        var ofThisTrial = state.Order is null || state.Order.TrialHash == order.TrialHash;
        List<CheckpointEntry> proposals = ofThisTrial
            ? [.. state.Proposals.Where(proposal => !proposal.IsStale(order.Checkpoints))]
            : [];
        if (state.Order is null || order.Run > state.Order.Run || !ofThisTrial)
        {
            // Only a new run starts with a new state. Repeated instructions for the same run must not restart a trial that has ended.
            return new TrialState
            {
                Order = order,
                Quorum = new QuorumState { Epoch = epoch },
                Proposals = proposals,
                Reason = "requests devices",
                Trace = order.Trace,
            };
        }

        var isKnown =
            order.Stop == state.Order.Stop
            && order.Inexact == state.Order.Inexact
            && order.Resources.Equals(state.Order.Resources)
            && order.MaxConcurrent == state.Order.MaxConcurrent
            && order
                .Checkpoints.Select(checkpoint => checkpoint.Name)
                .SequenceEqual(state.Order.Checkpoints.Select(checkpoint => checkpoint.Name))
            && proposals.Count == state.Proposals.Count;
        return isKnown
            ? state
            : state with
            {
                Order = order,
                Quorum = state.Quorum with { Epoch = epoch },
                Proposals = proposals,
            };
    }

    /// <summary>
    /// Returns true if the trial accepts losses and checkpoints that a worker reports for this quorum epoch. It accepts them
    /// even after it has lost its devices: the worker may continue with the trial's next lease, and won't report them again.
    /// Until a run has its first quorum, nothing is accepted, because late reports of the previous run have the same quorum epoch.
    /// </summary>
    public static bool AcceptsReports(TrialState state, uint epoch) =>
        epoch == state.Quorum.Epoch && state.Quorum.Phase != QuorumPhase.Idle && !state.Phase.HasEnded();

    /// <summary>Adds a checkpoint that a worker reports, or its new metrics. Returns the same state object if the report has nothing new.</summary>
    public static TrialState AddProposal(TrialState state, CheckpointEntry checkpoint)
    {
        if (
            checkpoint.IsStale(state.Order!.Checkpoints)
            || state.Proposals.Any(known => known.Name == checkpoint.Name && !checkpoint.Completes(known))
        )
        {
            return state;
        }

        var proposals = state.Proposals.Where(known => known.Name != checkpoint.Name).Append(checkpoint);
        return state with { Proposals = [.. proposals.OrderBy(entry => (entry.Epoch, entry.Step))] };
    }

    private static TrialDecision NextWhileQueued(TrialState state, TrialView view)
    {
        if (state.Order is { Stop: true })
        {
            return new(state, "") { LeavesPool = true, Done = StopWaiting(state) };
        }

        if (state.ArrivedAt is null && view.ArrivedAt is not null)
        {
            state = state with { ArrivedAt = view.ArrivedAt };
        }

        if (view.Lease is not { } lease)
        {
            return new(state, string.Join("; it ", [view.Pool, .. ServerChoice.ListAvoided(state)]))
            {
                IsWaiting = true,
                Wait = view.Wait,
                Conflict = view.Conflict,
            };
        }

        return view.Alone is { } source ? Begin(state, lease, source, view.Now) : new(AssignLease(state, lease), "");
    }

    private static TrialDecision NextWhileRunning(TrialState state, TrialView view, QuorumTimeouts timeouts)
    {
        if (view.Lease is null)
        {
            return new(state, "") { LeavesPool = true, Done = Requeue(state, view.Pool) };
        }

        if (view.Quorum is not { } quorum)
        {
            return new(state with { Lease = view.Lease }, "");
        }

        // After the last step, the devices are soon free anyway, and a new quorum would repeat the last evaluation.
        var isEnding = state.IsAtLastStep(quorum);
        var pause = isEnding ? null : state.PauseReason ?? view.PauseReason;
        if (pause != state.PauseReason)
        {
            return new(state with { PauseReason = pause, PausedAt = view.Now, IsPreempted = view.IsPreempted }, "");
        }

        // The pool may not know yet that the trial is losing the devices that it should keep.
        var kept = quorum
            .GetPresentDevices()
            .Where(device =>
                quorum.FindReport(device) is { Report.Leaving: false } seen && view.Now - seen.At <= timeouts.Silence
            )
            .Count(device => !view.Surplus.Contains(device.Id));

        // Members that the pool replaces, because their folder hangs, couldn't save the last step.
        var isReplaced = state.Quorum.Members.Count(member => !view.Surplus.Contains(member.Id)) < state.Size.Min;
        quorum = quorum with
        {
            Stop = quorum.Stop || pause is not null,
            Surplus = (isEnding && !isReplaced) || kept < state.Size.Min ? [] : view.Surplus,
        };
        var growth = TrialGrowth.Next(state, quorum, view.SurplusTaker);
        return growth == state.Growth
            ? AdvanceQuorum(state, quorum, timeouts)
            : new(state with { Growth = growth }, "");
    }

    /// <summary>Gives back the devices of a trial that has ended.</summary>
    private static TrialDecision NextAfterEnd(TrialState state) =>
        state.Lease is { } held
            ? new(state, "")
            {
                Dismiss = held.Devices,
                WorkersSave =
                    state
                        is { Phase: TrialPhase.Stopped, Quorum.Phase: QuorumPhase.Halting or QuorumPhase.Syncing }
                            or { Retries.AreUsedUp: true },
                LeavesPool = true,
                Done = state with { Lease = null },
            }
            : new(state, "");

    /// <summary>Starts a trial that needs only one device. The lease and the quorum are saved in one write.</summary>
    private static TrialDecision Begin(TrialState state, Lease lease, QuorumSource source, DateTimeOffset now)
    {
        var quorum = QuorumLifecycle.StartAlone(state.Quorum, lease.Devices[0], source, now);
        state = state with { Crashes = state.Crashes with { Watched = lease.Devices } };
        return new(AssignLease(state, lease) with { Quorum = quorum.State, Reason = quorum.Reason }, "")
        {
            Commands = quorum.Commands,
            Cause = quorum.Cause,
        };
    }

    /// <summary>Makes the next decision of the quorum and applies it to the trial.</summary>
    private static TrialDecision AdvanceQuorum(TrialState state, QuorumView view, QuorumTimeouts timeouts)
    {
        var quorum = QuorumLifecycle.Next(state.Quorum, view, state.Size, timeouts);
        var member =
            quorum.State.Members.Count > 0 ? view.FindReport(quorum.State.Members[0], quorum.State.Epoch)?.Phase : null;
        var applied = ApplyQuorum(state, quorum, member);
        var isCutOff = quorum.Cause == QuorumCause.PeerLost && QuorumProblem.IsCutOff(state.Quorum, view);
        var next = applied.Phase switch
        {
            TrialPhase.Running => StopIfStuck(NoteIncident(applied)),
            TrialPhase.Failed => AddFailureKind(applied, state.Quorum, view),
            TrialPhase.Queued or TrialPhase.Stopped or TrialPhase.Succeeded or TrialPhase.Paused => applied,
        };

        var isWaiting = quorum.IsShort || quorum.Reading is not null;
        if ((isWaiting || isCutOff) && next is { Phase: TrialPhase.Running, PauseReason: not null })
        {
            return GiveUpDevices(next) with { Cause = quorum.Cause };
        }

        var isRequeued = next.Phase == TrialPhase.Queued;
        return new(next, quorum.Reading ?? (quorum.Reason == next.Reason ? "" : quorum.Reason))
        {
            Dismiss = isRequeued ? state.Lease!.Devices : quorum.Release,
            LeavesPool = isRequeued,
            KeepsPlace = isRequeued,
            Commands = next.Phase == TrialPhase.Running ? quorum.Commands : [],
            Cause = quorum.Cause,
            Blocker = quorum.Blocker,
            Warning = quorum.Warning,
            IsWaiting = isWaiting,
            IsShort = quorum.IsShort,
        };

        TrialState NoteIncident(TrialState running)
        {
            var isInWarning = state.Retries.WarnedEpoch == state.Quorum.Epoch;
            var reason = isInWarning ? "a worker has failed" : quorum.Reason;
            return IsIncident(state.Quorum, quorum, view) ? running.AddIncident(reason) : running;
        }

        // Carries out a requested stop that the quorum can't.
        TrialState StopIfStuck(TrialState running) =>
            running switch
            {
                not { Order.Stop: true } => running,
                { Quorum: { Phase: QuorumPhase.Halting, Since: var since } }
                    when view.Now - since > timeouts.Halt + timeouts.Silence => StopWaiting(running),
                _ when quorum.Reading is not null => StopWaiting(running) with
                {
                    Reason = "stopped on request while it read its images, or checked a proof",
                },
                // Workers that can't reach each other would never agree on a last step.
                _ when isCutOff => StopWaiting(running) with
                {
                    Reason = "stopped on request while its workers couldn't reach each other",
                },
                _ => running,
            };
    }

    /// <summary>Adds the kind of failure that the members of a failed trial's last quorum report.</summary>
    private static TrialState AddFailureKind(TrialState failed, QuorumState last, QuorumView view)
    {
        var reports = last.Members.Select(worker => view.FindReport(worker, last.Epoch)).ToList();
        return failed with
        {
            HasDiverged = reports.Exists(report => report is { HasDiverged: true }),
            LacksGoal = reports.Exists(report => report is { LacksGoal: true }),
        };
    }

    /// <summary>Returns true if a worker was lost, has failed or disagrees. Starting, growing and giving devices back are routine.</summary>
    private static bool IsIncident(QuorumState before, QuorumDecision decision, QuorumView view) =>
        decision.Cause switch
        {
            QuorumCause.First or QuorumCause.Join => false,
            QuorumCause.Leave => before.Members.Any(member => view.FindReport(member) is { Report.Leaving: true }),
            QuorumCause.Refused
            or QuorumCause.Failed
            or QuorumCause.Lost
            or QuorumCause.PeerLost
            or QuorumCause.Silent
            or QuorumCause.SyncTimeout
            or QuorumCause.Diverged
            or QuorumCause.Superseded => true,
            null => decision.State.Failures > before.Failures,
        };

    /// <summary>Pauses a trial that has no quorum which could write a checkpoint. Each worker saves what it has.</summary>
    public static TrialDecision GiveUpDevices(TrialState state) =>
        new(Requeue(state, $"gave up its devices, because {state.PauseReason}"), "")
        {
            Dismiss = state.Lease!.Devices,
            WorkersSave = true,
            LeavesPool = true,
            KeepsPlace = true,
        };

    public static TrialState AssignLease(TrialState state, Lease lease) =>
        state with
        {
            Phase = TrialPhase.Running,
            Lease = lease,
            Reason = "prepares its workers",
        };

    /// <summary>
    /// Returns the state of a trial that has lost or given up its devices. Workers
    /// keep the trial's state in memory until another trial takes their devices.
    /// </summary>
    public static TrialState Requeue(TrialState state, string reason) =>
        state.AddIncident(reason) with
        {
            Phase = TrialPhase.Queued,
            Lease = null,
            PauseReason = null,
        };

    /// <param name="member">The phase that the member with rank 0 reports. In a finished quorum, all members report the same phase.</param>
    public static TrialState ApplyQuorum(TrialState state, QuorumDecision decision, QuorumMemberPhase? member)
    {
        var next = ReferenceEquals(decision.State, state.Quorum)
            ? state
            : state with
            {
                Quorum = decision.State,
                Reason = decision.Reason,
            };
        return decision.State switch
        {
            _ when decision.IsVacated => Requeue(next, decision.Reason),
            { Phase: QuorumPhase.Finished }
                when member == QuorumMemberPhase.Stopped && state is { PauseReason: { } pause, Order.Stop: false } =>
                Requeue(
                    next with
                    {
                        Quorum = next.Quorum with { Phase = QuorumPhase.Idle },
                    },
                    $"saved a checkpoint and gave up its devices, because {pause}"
                ),
            { Phase: QuorumPhase.Finished } => next with
            {
                Phase = member == QuorumMemberPhase.Completed ? TrialPhase.Succeeded : TrialPhase.Stopped,
            },
            _ when decision.Blocker is { StalledFor: null } blocker && state.Order!.Stop => next with
            {
                Phase = TrialPhase.Stopped,
                Reason =
                    $"stopped on request while it {blocker.Text}; when it resumes, it repeats the steps since its last checkpoint",
            },
            _ when decision.Cause == QuorumCause.Refused => next with
            {
                Phase = TrialPhase.Failed,
                Reason = decision.Reason,
            },
            // The next quorum forgets the failures if it starts from a newer checkpoint.
            { Failures: >= MaxFailures, Phase: QuorumPhase.Halting, Source: { } source }
                when CrashLimit.CountKeptUpdates(next) > source.Commit.Updates => next,
            { Failures: >= MaxFailures } => next with
            {
                Phase = TrialPhase.Failed,
                Reason = $"failed {MaxFailures} times in a row; last failure: {decision.Reason}",
            },
            _ => next,
        };
    }

    /// <summary>
    /// Returns true if a change of an ended trial needn't be saved, because other
    /// records have it: the pool knows the lease, and the sweep knows the checkpoints.
    /// </summary>
    public static bool IsKnownElsewhere(TrialState before, TrialState after) =>
        before.Phase.HasEnded()
        && after with { Lease = before.Lease, Order = before.Order, Proposals = before.Proposals } == before;

    /// <summary>Stops a trial that no quorum is training.</summary>
    public static TrialState StopWaiting(TrialState state) =>
        state with
        {
            Phase = TrialPhase.Stopped,
            Reason = "stopped on request while it waited for devices",
        };
}
