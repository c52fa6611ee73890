using DivCo.Cluster.Devices;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that decide how a trial leads its quorum, the set of workers that train it together. A new quorum forms in three steps.
/// First, all workers halt. Next, workers that are new or behind copy the training state with the most progress. Then all members train.
/// Each attempt to form a quorum has a number, the quorum epoch. The grain saves a decision before it sends commands to the workers.
/// </summary>
internal static class QuorumLifecycle
{
    /// <summary>Returns the next decision. If there is nothing to save, its state is the same object as <paramref name="state"/>.</summary>
    public static QuorumDecision Next(QuorumState state, QuorumView view, QuorumSize wanted, QuorumTimeouts timeouts)
    {
        if (FindReading(state, view, timeouts) is not { } reading)
        {
            return Decide(state, view, wanted, timeouts);
        }

        // Reading images can take hours. As long as it advances, the timeouts start again, but rarely, because that needs a write.
        var hasAdvanced = reading != state.Reading && view.Now - state.Since > timeouts.Sync / 5;
        state = hasAdvanced ? state with { Since = view.Now, Reading = reading } : state;
        return Decide(state, view, wanted, timeouts) with { Reading = reading };
    }

    /// <summary>Returns the progress of a worker that the quorum waits for, and that still reads its images. Null if there is none.</summary>
    private static string? FindReading(QuorumState state, QuorumView view, QuorumTimeouts timeouts) =>
        (state.Phase == QuorumPhase.Halting ? state.Candidates : state.Members)
            .Select(view.FindReport)
            .FirstOrDefault(seen => seen is { Report.Reading.Length: > 0 } && view.Now - seen.At <= timeouts.Silence)
            ?.Report.Reading;

    private static QuorumDecision Decide(QuorumState state, QuorumView view, QuorumSize wanted, QuorumTimeouts timeouts)
    {
        if (FindNewestReport(view) is { } newer && newer.Report.Promised > state.Epoch)
        {
            // A worker knows a later quorum epoch than this trial's record. Either another silo leads this
            // trial too, and this grain's next write will fail. Or the record was restored from an older copy.
            return Begin(
                QuorumCause.Superseded,
                state with
                {
                    Epoch = newer.Report.Promised,
                },
                view,
                $"a worker was already asked to stop for the later quorum {newer.Report.Promised}"
            );
        }

        return state.Phase switch
        {
            QuorumPhase.Idle => Begin(QuorumCause.First, state, view, "prepares its workers"),
            // A worker ignores a second Halt of one epoch. It may have served another trial since the first, or the record may be old.
            QuorumPhase.Halting
                when view.Leased.Any(device =>
                    view.FindReport(device, state.Epoch)?.Phase
                        is not (null or QuorumMemberPhase.Halting or QuorumMemberPhase.Halted)
                ) => Begin(QuorumCause.Lost, state, view, state.Reason, state.LeftOut),
            QuorumPhase.Halting => QuorumFormation.Next(state, view, wanted, timeouts),
            QuorumPhase.Syncing when IsTooLarge(state, wanted) => Shrink(state, view),
            QuorumPhase.Syncing => Sync(state, view, timeouts),
            QuorumPhase.Running => Run(state, view, wanted, timeouts),
            QuorumPhase.Finished => new QuorumDecision(state, [], FindLost(view), state.Reason),
        };
    }

    /// <summary>
    /// Starts a run on a single device. No other worker has to agree, so saving the trial's record once is
    /// enough. The worker trains as soon as it has loaded the last checkpoint, or created the untrained state.
    /// </summary>
    public static QuorumDecision StartAlone(QuorumState state, Device device, QuorumSource durable, DateTimeOffset now)
    {
        var next = state with
        {
            Epoch = state.Epoch + 1,
            Phase = QuorumPhase.Running,
            Candidates = [device],
            Members = [device],
            Source = durable,
            Since = now,
            Reason = $"trains on {device.Id} from {durable}",
        };
        return new QuorumDecision(next, [new Halt(device, next.Epoch), Start(next)], [], next.Reason)
        {
            Cause = QuorumCause.First,
        };
    }

    public static IReadOnlyList<Device> FindLost(QuorumView view) =>
        view.Lost.Count == 0 ? [] : [.. view.Leased.Where(device => view.Lost.Contains(device.Id))];

    /// <summary>Lets the members train as soon as all of them report the same state.</summary>
    private static QuorumDecision Sync(QuorumState state, QuorumView view, QuorumTimeouts timeouts)
    {
        if (QuorumProblem.Find(state, view, timeouts) is { } problem)
        {
            return Begin(problem.Cause, state, view, problem.Reason, problem.LeftOut);
        }

        var reports = state
            .Members.Select(member => (Member: member, Report: view.FindReport(member, state.Epoch)))
            .ToList();
        if (
            reports.Any(entry =>
                entry.Report?.Phase
                    is QuorumMemberPhase.Running
                        or QuorumMemberPhase.Completed
                        or QuorumMemberPhase.Stopped
            )
        )
        {
            return Begin(QuorumCause.Superseded, state, view, "the workers are ahead of the trial's record");
        }

        var waiting = reports
            .Where(entry => entry.Report?.Phase != QuorumMemberPhase.Ready)
            .Select(entry => entry.Member)
            .ToList();
        if (waiting.Count > 0)
        {
            return view.Now - state.Since > timeouts.Sync
                ? Begin(
                    QuorumCause.SyncTimeout,
                    state,
                    view,
                    $"{QuorumFormation.ListIds(waiting)} did not receive the state within {timeouts.Sync.TotalSeconds} s",
                    waiting.LastOrDefault(member => member.Id != state.Source!.Member?.Id)?.Id
                )
                : new QuorumDecision(
                    state,
                    QuorumFormation.PrepareCommands(state, view),
                    FindLost(view),
                    $"{state.Reason}; waiting for {QuorumFormation.ListIds(waiting)} to receive the state"
                );
        }

        var expected = state.Source!.Commit.Sha256 is { Length: > 0 } known ? known : reports[0].Report!.Commit!.Sha256;
        if (reports.Any(entry => entry.Report!.Commit!.Sha256 != expected))
        {
            var found = string.Join(
                ", ",
                reports.Select(entry => $"{entry.Member.Id} has {entry.Report!.Commit!.Sha256}")
            );
            var reason = state.Source is { Member: null, Checkpoint: null }
                ? $"the workers created different initial weights: {found}. A module's constructor must load the same files on "
                    + "all machines, and draw from generators with a seed, such as PyTorch's own; or give divco an instance"
                : $"the members received different states: expected {expected}, found: {found}";
            return Begin(QuorumCause.Diverged, state, view, reason);
        }

        var next = state with
        {
            Phase = QuorumPhase.Running,
            Since = view.Now,
            Reason = $"trains on {QuorumFormation.ListIds(state.Members)} from {state.Source}",
        };
        return new QuorumDecision(next, CreateGoCommands(next, view), FindLost(view), next.Reason);
    }

    private static QuorumDecision Run(QuorumState state, QuorumView view, QuorumSize wanted, QuorumTimeouts timeouts)
    {
        // 1. Form a new quorum if a member was lost or failed.
        if (QuorumProblem.Find(state, view, timeouts) is { } problem)
        {
            return Begin(problem.Cause, state, view, problem.Reason, problem.LeftOut);
        }

        var reports = state.Members.Select(member => view.FindReport(member, state.Epoch)).ToList();
        if (reports is [{ Phase: QuorumMemberPhase.Syncing }] && view.Now - state.Since > timeouts.Sync)
        {
            return Begin(
                QuorumCause.SyncTimeout,
                state,
                view,
                $"{state.Members[0].Id} did not load {state.Source} within {timeouts.Sync.TotalSeconds} s"
            );
        }

        var warning = state
            .Members.Zip(reports, (member, report) => report?.Warning is { } text ? $"; {member.Id} {text}" : null)
            .FirstOrDefault(text => text is not null);

        // 2. Finish if all members are done and agree. If they stopped because their servers are shutting down, give the devices back instead.
        if (
            reports.All(report => report?.Phase is QuorumMemberPhase.Completed or QuorumMemberPhase.Stopped)
            && QuorumCommit.Disagree(reports.Select(report => report!.Commit))
        )
        {
            return Begin(QuorumCause.Diverged, state, view, "the members have ended with different states");
        }

        if (!view.Stop && reports.All(report => report is { Phase: QuorumMemberPhase.Stopped, Leaving: true }))
        {
            return QuorumFormation.ReleaseAllDevices(state, view, reports[0]!.Reason);
        }

        foreach (var end in (QuorumMemberPhase[])[QuorumMemberPhase.Completed, QuorumMemberPhase.Stopped])
        {
            if (reports.All(report => report?.Phase == end))
            {
                var finished = state with
                {
                    Phase = QuorumPhase.Finished,
                    Since = view.Now,
                    Reason = reports[0]!.Reason + warning,
                };
                return new QuorumDecision(finished, [], FindLost(view), finished.Reason);
            }
        }

        // 3. Let members leave if enough workers remain, and let new workers join once they have their images and networks.
        var others = view.GetPresentDevices()
            .Where(device => state.Members.All(member => member.Id != device.Id))
            .ToList();
        var joining = others
            .Where(device => !view.Surplus.Contains(device.Id))
            .Where(device =>
                view.FindReport(device) is { Report.Leaving: false } seen && view.Now - seen.At <= timeouts.Silence
            )
            .ToList();
        var leaving = state.Members.Where((_, rank) => reports[rank]?.Leaving == true).ToList();
        if (leaving.Count > 0 && state.Members.Count - leaving.Count + joining.Count >= wanted.Min)
        {
            return Begin(QuorumCause.Leave, state, view, $"{QuorumFormation.ListIds(leaving)} leaves");
        }

        var surplus = state.Members.Where(member => view.Surplus.Contains(member.Id)).ToList();
        if (surplus.Count > 0 && joining.Count > 0)
        {
            var move = $"moves from {QuorumFormation.ListIds(surplus)} to {QuorumFormation.ListIds(joining)}";
            return Begin(QuorumCause.Leave, state, view, move);
        }

        if (IsTooLarge(state, wanted) || surplus.Count > 0)
        {
            return Shrink(state, view);
        }

        var canJoin =
            joining.Count > 0
            && joining.TrueForAll(device => view.FindReport(device)!.Report is { Reading: null, IsPreloading: false });
        if (
            canJoin
            && state.Members.Count < wanted.Max
            && view.Now - state.Since >= joining.Min(device => GetJoinDelay(state, device, timeouts))
        )
        {
            return Begin(QuorumCause.Join, state, view, $"{QuorumFormation.ListIds(joining)} joins");
        }

        // 4. Keep training. Give back devices that aren't needed in this quorum or are shutting down.
        var commands = state is { Members.Count: 1, Source.Member: null }
            ? CreateStartCommands(state, view)
            : CreateGoCommands(state, view);
        if (view.Stop || (leaving.Count == state.Members.Count && joining.Count == 0))
        {
            commands.Add(new RequestStop(state.Members[0], state.Epoch));
        }

        var idle = others.Where(device =>
            state.Members.Count >= wanted.Max
            || view.Surplus.Contains(device.Id)
            || view.FindReport(device)?.Report.Leaving == true
        );
        var blocker = reports
            .Select(report => report?.Blocker)
            .OfType<Blocker>()
            .MinBy(one => one.StalledFor is not null);
        if (leaving.Count > 0)
        {
            warning =
                $"; {QuorumFormation.ListIds(leaving)} can't leave yet, because fewer than {wanted.Min} workers would remain{warning}";
        }

        return new QuorumDecision(state, commands, [.. FindLost(view), .. idle], state.Reason + warning)
        {
            Warning = warning,
            Blocker = blocker,
        };
    }

    private static bool IsTooLarge(QuorumState state, QuorumSize wanted) => state.Members.Count > wanted.Max;

    /// <summary>Forms a smaller quorum. The other devices are only given back once it trains, because one of them may have the newest state.</summary>
    private static QuorumDecision Shrink(QuorumState state, QuorumView view) =>
        Begin(QuorumCause.Leave, state, view, $"gives back some of its {state.Members.Count} devices");

    /// <summary>Returns how long a quorum trains before it halts for a new worker. One that can't join must not keep stopping the others.</summary>
    private static TimeSpan GetJoinDelay(QuorumState state, Device device, QuorumTimeouts timeouts)
    {
        const int MaxDoublings = 10;
        var failures = state.FailedJoins.Count(failed => failed == device);
        return timeouts.Settle * (1 << Math.Clamp(failures - 1, 0, MaxDoublings));
    }

    private static QuorumDecision Begin(
        QuorumCause cause,
        QuorumState state,
        QuorumView view,
        string reason,
        string? leftOut = null
    )
    {
        var next = state with
        {
            Epoch = state.Epoch + 1,
            Phase = QuorumPhase.Halting,
            Candidates = view.GetPresentDevices(),
            LeftOut = leftOut,
            Failures = state.Failures + (cause is QuorumCause.Failed or QuorumCause.Diverged ? 1 : 0),
            Since = view.Now,
            Reason = reason,
        };
        return new QuorumDecision(
            next,
            [.. next.Candidates.Select(device => new Halt(device, next.Epoch))],
            FindLost(view),
            reason
        )
        {
            Cause = cause,
        };
    }

    private static List<QuorumCommand> CreateGoCommands(QuorumState state, QuorumView view) =>
        [
            .. state
                .Members.Where(member =>
                    view.FindReport(member, state.Epoch) is null or { Phase: QuorumMemberPhase.Ready }
                )
                .Select(member => new Go(member, state.Epoch)),
        ];

    /// <summary>Returns the commands that a trial's only worker hasn't received yet.</summary>
    private static List<QuorumCommand> CreateStartCommands(QuorumState state, QuorumView view) =>
        view.FindReport(state.Members[0]) is null
            ? []
            : view.FindReport(state.Members[0], state.Epoch)?.Phase switch
            {
                QuorumMemberPhase.Halted => [Start(state)],
                QuorumMemberPhase.Idle
                or QuorumMemberPhase.Running
                or QuorumMemberPhase.Halting
                or QuorumMemberPhase.Syncing
                or QuorumMemberPhase.Ready
                or QuorumMemberPhase.Completed
                or QuorumMemberPhase.Stopped
                or QuorumMemberPhase.PeerLost
                or QuorumMemberPhase.Failed
                or QuorumMemberPhase.Refused => CreateGoCommands(state, view),
                null => [new Halt(state.Members[0], state.Epoch), Start(state)],
            };

    private static Prepare Start(QuorumState state) =>
        new(state.Members[0], state.Epoch, state.Members, 0, state.Source!) { StartsWithoutGo = true };

    private static ReceivedReport? FindNewestReport(QuorumView view) =>
        view.Leased.Select(view.FindReport).OfType<ReceivedReport>().MaxBy(received => received.Report.Promised);
}
