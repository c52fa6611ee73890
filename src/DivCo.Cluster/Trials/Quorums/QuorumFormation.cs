using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that form a trial's next quorum, the set of workers that train it together. They are called after
/// the workers were asked to halt. They choose the members of the quorum and the training state from which it starts.
/// </summary>
internal static class QuorumFormation
{
    private const int MaxFailedJoins = 32;

    public static QuorumDecision Next(QuorumState state, QuorumView view, QuorumSize wanted, QuorumTimeouts timeouts)
    {
        // 1. Update the list of candidates. No worker is training at this point, so devices can join or leave without losing work.
        var present = view.GetPresentDevices();
        state = present.SequenceEqual(state.Candidates) ? state : state with { Candidates = present };

        // 2. Find out which workers have halted, and which may still answer.
        List<HaltedWorker> halted = [];
        List<Device> missing = [];
        foreach (var device in present)
        {
            if (view.FindReport(device, state.Epoch) is { Phase: QuorumMemberPhase.Halted } report)
            {
                halted.Add(new HaltedWorker(device, report));
            }
            else
            {
                missing.Add(device);
            }
        }

        var commands = missing.ConvertAll<QuorumCommand>(device => new Halt(device, state.Epoch));
        var release = QuorumLifecycle.FindLost(view);
        var isAwaited = missing.Exists(device =>
            view.FindReport(device) is not { } seen || view.Now - seen.At <= timeouts.Silence
        );
        var patience = MayHaveOnlyState(state, view, halted) ? timeouts.Sync : timeouts.Halt;
        if (isAwaited && view.Now - state.Since < patience)
        {
            return new QuorumDecision(
                state,
                commands,
                release,
                $"{state.Reason}; waiting for {ListIds(missing)} to halt"
            );
        }

        // 3. Choose the training state with the most progress. If workers computed different bits, trust no state of their quorum.
        var previous = state.Source; // the state from which the previous quorum started
        var (trusted, evidence) = QuorumAgreement.FindTrusted(halted);
        var eligible = halted.Where(worker => !worker.Report.Leaving).Select(worker => worker.Device).ToList();
        eligible.RemoveAll(device => view.Surplus.Contains(device.Id));
        var source = ChooseSource(trusted, eligible, view.Durable);

        // 4. Find out which workers can take part. If all of them are shutting down, they form one last quorum to save their state in a checkpoint.
        // If they are too few for that, the trial doesn't dismiss them, so they save it by themselves.
        var areAllLeaving = eligible.Count == 0 && missing.Count == 0 && halted.Count > 0;
        if (areAllLeaving && source.Member is null)
        {
            return ReleaseAllDevices(state, view, state.Reason);
        }

        if (areAllLeaving && halted.Count >= wanted.Min)
        {
            eligible = halted.ConvertAll(worker => worker.Device);
        }

        var hasStalled = source.Commit.Updates == previous?.Commit.Updates;

        // If a member is gone, that explains the broken connections: the suspect may only have passed its death on.
        var isNobodyGone = state.Members.All(member => halted.Exists(worker => worker.Device == member));
        if (state.LeftOut is { } suspect && hasStalled && isNobodyGone && eligible.Count > wanted.Min)
        {
            var failed = state.FailedJoins.Concat(eligible.Where(device => device.Id == suspect));
            state = state with { FailedJoins = [.. failed.TakeLast(MaxFailedJoins)] };
            eligible.RemoveAll(device => device.Id == suspect);
            source = ChooseSource(trusted, eligible, view.Durable);
        }

        if (eligible.Count < wanted.Min)
        {
            var held =
                halted.Count == 0 ? "" : $"; state kept by {ListIds(halted.ConvertAll(worker => worker.Device))}";
            return new QuorumDecision(
                state,
                commands,
                release,
                $"waiting for devices: {eligible.Count} can take part, at least {wanted.Min} are needed{held}{DescribeMissing(missing)}{evidence}; last event: {state.Reason}"
            )
            {
                IsShort = true,
            };
        }

        // 5. Count only failures without progress in between. A trial that always fails at the
        // same update must end, but a trial that makes progress between failures may continue.
        var failures = state.Failures;
        var forgotten = "";
        if (failures > 0 && source.Commit.Updates > previous?.Commit.Updates)
        {
            forgotten = $"; earlier failures no longer count ({failures}), because the trial has made progress since";
            failures = 0;
        }

        if (evidence != "")
        {
            failures++;
        }

        // 6. Form the new quorum.
        var members = ChooseMembers(eligible, trusted, source, wanted.Max);
        var next = state with
        {
            Phase = QuorumPhase.Syncing,
            Members = members,
            Source = source,
            LeftOut = null,
            Failures = failures,
            Since = view.Now,
            Reason =
                $"quorum {state.Epoch} on {ListIds(members)} starts from {source}{DescribeMissing(missing)}{evidence}{forgotten}",
        };
        return new QuorumDecision(next, PrepareCommands(next, view), release, next.Reason);
    }

    /// <summary>
    /// Decides to give back all devices, because their servers are shutting down. The trial continues later from its last checkpoint.
    /// </summary>
    public static QuorumDecision ReleaseAllDevices(QuorumState state, QuorumView view, string reason)
    {
        var next = state with
        {
            Phase = QuorumPhase.Idle,
            Since = view.Now,
            Reason = $"{reason}; all servers of this trial are shutting down: waiting for other devices",
        };
        return new QuorumDecision(next, [], [], next.Reason) { IsVacated = true };
    }

    /// <summary>
    /// Returns Prepare commands for all members that haven't received one. The worker
    /// from which the others copy their state gets one too, even if it isn't a member.
    /// </summary>
    public static List<QuorumCommand> PrepareCommands(QuorumState state, QuorumView view)
    {
        List<QuorumCommand> commands = [];
        for (var rank = 0; rank < state.Members.Count; rank++)
        {
            if (view.FindReport(state.Members[rank], state.Epoch) is not { Phase: not QuorumMemberPhase.Halted })
            {
                commands.Add(new Prepare(state.Members[rank], state.Epoch, state.Members, rank, state.Source!));
            }
        }

        if (
            state.Source!.Member is { } source
            && state.Members.All(member => member.Id != source.Id)
            && view.FindReport(source, state.Epoch) is not { Phase: not QuorumMemberPhase.Halted }
        )
        {
            commands.Add(new Prepare(source, state.Epoch, state.Members, -1, state.Source));
        }

        return commands;
    }

    public static string ListIds(IEnumerable<Device> devices) => string.Join(", ", devices.Select(device => device.Id));

    /// <summary>
    /// Returns true if a worker is still finishing an update or a checkpoint, and no halted
    /// member has a state. A quorum without that worker would go back to the last checkpoint.
    /// </summary>
    private static bool MayHaveOnlyState(QuorumState state, QuorumView view, List<HaltedWorker> halted) =>
        !halted.Exists(worker => worker.Report.Commit is not null && state.Members.Contains(worker.Device))
        && view.GetPresentDevices()
            .Exists(device => view.FindReport(device, state.Epoch)?.Phase == QuorumMemberPhase.Halting);

    /// <summary>
    /// Returns the training state with the most progress: the state of a worker in <paramref name="trusted"/>,
    /// or the last checkpoint. The checkpoint may be newer than the state of any worker. For example, one
    /// worker was unreachable while the others trained further, wrote the checkpoint and crashed.
    /// </summary>
    private static QuorumSource ChooseSource(
        IReadOnlyList<HaltedWorker> trusted,
        List<Device> eligible,
        QuorumSource durable
    )
    {
        HaltedWorker? furthest = null;
        foreach (var worker in trusted.OrderBy(worker => eligible.Contains(worker.Device) ? 0 : 1))
        {
            if (furthest is not { } best || worker.Report.Commit!.IsAheadOf(best.Report.Commit!))
            {
                furthest = worker;
            }
        }

        return furthest is { } one && !durable.Commit.IsAheadOf(one.Report.Commit!)
            ? new QuorumSource(one.Device, null, one.Report.Commit!)
            : durable;
    }

    /// <summary>
    /// Returns the members, ordered by rank. If there are too many devices, prefers those that already have the state from which the quorum starts.
    /// </summary>
    private static List<Device> ChooseMembers(
        List<Device> eligible,
        IReadOnlyList<HaltedWorker> trusted,
        QuorumSource source,
        int max
    )
    {
        var holders = trusted
            .Where(worker => worker.Report.Commit!.IsLevelWith(source.Commit))
            .Select(worker => worker.Device.Id)
            .ToHashSet();
        return
        [
            .. eligible
                .OrderByDescending(device => holders.Contains(device.Id))
                .ThenBy(device => device.Id, StringComparer.Ordinal)
                .Take(max)
                .OrderBy(device => device.Id, StringComparer.Ordinal),
        ];
    }

    private static string DescribeMissing(List<Device> missing) =>
        missing.Count == 0 ? "" : $"; without {ListIds(missing)}, which did not answer";
}

/// <summary>A halted worker and its report. The worker's training state doesn't change until the worker receives a Prepare command.</summary>
internal readonly record struct HaltedWorker(Device Device, QuorumReport Report);
