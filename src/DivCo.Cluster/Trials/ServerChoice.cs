using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that keep a trial away from unfit servers: those that lack its permission, packages or data, and those with other versions than
/// its other workers. The trial learns this from its workers, and tries each server's process once. It fails if too few fit devices are left.
/// But after a failed upgrade it waits, because a user may accept other bits, or the earlier build may come back.
/// </summary>
internal static class ServerChoice
{
    /// <summary>Time that a trial waits for a fit server that has gone, because that server may only be restarting.</summary>
    public static readonly TimeSpan Patience = TimeSpan.FromMinutes(10);

    private const int ShownServers = 3;

    /// <summary>Returns the decision that records what a worker has found, or that ends a trial without servers. Null if the trial can go on.</summary>
    public static TrialDecision? Check(TrialState state, TrialView view)
    {
        if (state is { Phase: TrialPhase.Queued, Order: { } order } && state.Servers.FindFailedUpgrade() is { } upgrade)
        {
            if (order.Inexact)
            {
                return ForgetFailedUpgrades(state);
            }

            if (view.Wait == WaitCause.UnfitServers)
            {
                return new(state, upgrade)
                {
                    IsWaiting = true,
                    Wait = WaitCause.Problem,
                    Conflict = TrialConflict.NotExact,
                };
            }
        }

        if (state.Phase == TrialPhase.Queued && view.Wait == WaitCause.UnfitServers)
        {
            return DecideWithoutServers(state, view);
        }

        if (state.Servers.MissedSince is not null && view.Lease is not null)
        {
            return new(state with { Servers = state.Servers with { MissedSince = null } }, "");
        }

        if (state.Phase != TrialPhase.Running || view.Quorum is not { } quorum)
        {
            return null;
        }

        var present = quorum.GetPresentDevices();
        foreach (var device in present)
        {
            if (quorum.FindReport(device)?.Report.Fitness is { } fitness && IsNews(state.Servers.Find(device), fitness))
            {
                return new(Record(state, new(device.Silo, device.GetProcess(), fitness), present), "");
            }
        }

        var trains = present.Exists(device => quorum.FindReport(device)?.Report.Phase == QuorumMemberPhase.Running);
        if (state.Servers.FindFailedUpgrade() is not null)
        {
            // The shards of a loop only check their proof once they run, so only a new update shows that it has held.
            var start = state.Quorum.Source?.Commit.Updates;
            var hasAdvanced = trains && present.Exists(device => quorum.FindReport(device)?.Report.Updates > start);
            return hasAdvanced ? ForgetFailedUpgrades(state) : null;
        }

        var warned = trains ? ListAvoided(state).Aggregate(state, (next, text) => next.AddWarning(text)) : state;
        return ReferenceEquals(warned, state) ? null : new(warned, "");
    }

    /// <summary>Returns sentences about the first unfit servers, such as "avoids server north: it lacks ...".</summary>
    public static IEnumerable<string> ListAvoided(TrialState state) =>
        state
            .Servers.Findings.Where(finding => !state.Servers.IsFit(finding))
            .Take(ShownServers)
            .Select(finding => $"avoids server {Describe(finding.Shorten(), state.Servers)}");

    private static TrialDecision ForgetFailedUpgrades(TrialState state)
    {
        var others = state.Servers.Findings.Where(finding => !finding.Fitness.IsFailedUpgrade);
        return new(state with { Servers = state.Servers with { Findings = [.. others] } }, "");
    }

    private static bool IsNews(ServerFinding? known, WorkerFitness fitness) =>
        known is null || (known.Fitness.Lack is null && fitness.Lack is not null);

    private static TrialState Record(TrialState state, ServerFinding finding, List<Device> present)
    {
        var before = state.Servers;
        var isVersionInUse = present.Exists(device => before.Find(device)?.Fitness.Versions is not null);
        var older = before.Findings.Where(known => known.Server != finding.Server).Select(known => known.Shorten());
        var servers = new ServerFindings
        {
            Findings = [.. older, finding],
            Versions = isVersionInUse ? before.Versions : finding.Fitness.Versions ?? before.Versions,
        };
        return Choose(state, servers);
    }

    /// <summary>Returns the state with other findings. The trial loses the devices that are unfit now, but that's no crash.</summary>
    private static TrialState Choose(TrialState state, ServerFindings servers)
    {
        var watched = state.Crashes.Watched.Where(device => !servers.IsUnfit(device));
        return state with { Servers = servers, Crashes = state.Crashes with { Watched = [.. watched] } };
    }

    private static TrialDecision DecideWithoutServers(TrialState state, TrialView view)
    {
        var servers = state.Servers;
        List<string?> tried = [.. servers.TriedVersions, servers.Versions];
        var known = servers.Findings.Select(finding => finding.Fitness.Versions).OfType<string>();
        if (known.FirstOrDefault(versions => !tried.Contains(versions)) is { } other)
        {
            var switched = servers with { Versions = other, TriedVersions = [.. tried.OfType<string>()] };
            return new(Choose(state, switched), "");
        }

        var fit = servers.Findings.Where(finding => finding.Fitness.Lack is null).Select(finding => finding.Process);
        var cordons = view.Announced.Where(device => fit.Contains(device.GetProcess())).Select(device => device.Cordon);
        if (cordons.FirstOrDefault(cordon => cordon?.Cause > CordonCause.Device) is { } closed)
        {
            var waitsFor =
                $"waiting for {closed.Name}, because the others can't train it; it's cordoned: {closed.Reason}";
            return new(state, waitsFor) { IsWaiting = true, Wait = WaitCause.Problem };
        }

        var awaited = servers.Findings.FirstOrDefault(finding => finding.Fitness.Lack is null && IsAway(finding, view));
        var since = servers.MissedSince ?? view.Now;
        if (awaited is not null && view.Now - since < Patience)
        {
            var waiting = servers.MissedSince is null
                ? state with
                {
                    Servers = servers with { MissedSince = since },
                }
                : state;
            var reason =
                $"waiting up to {Patience.TotalMinutes} minutes for server {awaited.Server}, because the others can't train it";
            return new(waiting, reason) { IsWaiting = true, Wait = WaitCause.Problem };
        }

        // Fit workers still hold the trial, and perhaps its newest state.
        return new(state, "")
        {
            Dismiss = state.Quorum.Candidates,
            WorkersSave = true,
            LeavesPool = true,
            Done = state with { Phase = TrialPhase.Failed, Reason = ExplainFailure(state) },
        };
    }

    private static bool IsAway(ServerFinding finding, TrialView view)
    {
        var devices = view.Announced.Where(device => device.GetProcess() == finding.Process).ToList();
        return devices.Count == 0 || devices.Exists(device => device.Cordon is not null);
    }

    private static string ExplainFailure(TrialState state)
    {
        var servers = state.Servers;
        var unfit = servers.Findings.Where(finding => !servers.IsFit(finding)).ToList();
        var causes = unfit.TakeLast(ShownServers).Select(finding => Describe(finding, servers));
        var count = unfit.Count > ShownServers ? $" (it has tried {unfit.Count})" : "";
        var needed = state.Size.Min;
        var start = needed == 1 ? "no server can train it" : $"fewer than {needed} devices can train it together";
        return $"{start}{count}: {string.Join("; ", causes)}";
    }

    private static string Describe(ServerFinding finding, ServerFindings servers)
    {
        if (finding.Fitness.Lack is { } lack)
        {
            return $"{finding.Server}: {lack}";
        }

        var own = finding.Fitness.Versions!.Split(", ");
        var chosen = servers.Versions!.Split(", ");
        var other = servers.Findings.FirstOrDefault(servers.IsFit)?.Server ?? "another server";
        return $"{finding.Server}: it has {Subtract(own, chosen)}, but {other} has {Subtract(chosen, own)}; "
            + "the workers of a trial need equal versions, so install the same on all servers";

        static string Subtract(string[] all, string[] common) =>
            string.Join(", ", all.Except(common).DefaultIfEmpty("fewer packages"));
    }
}

/// <summary>The servers that a trial has tried in its current run.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record ServerFindings
{
    /// <summary>The latest finding about each server, oldest first.</summary>
    public IReadOnlyList<ServerFinding> Findings { get; init; } = [];

    /// <summary>The versions that the trial's workers must have. Null until a worker has reported some.</summary>
    public string? Versions { get; init; }

    /// <summary>Versions that too few devices have. A new finding clears the list.</summary>
    public IReadOnlyList<string> TriedVersions { get; init; } = [];

    /// <summary>When the trial began to wait for a fit server that has gone. Null if it doesn't wait for one.</summary>
    public DateTimeOffset? MissedSince { get; init; }

    /// <summary>Returns the finding about a device's server. Null if the trial hasn't tried the server since its last start.</summary>
    internal ServerFinding? Find(Device device) =>
        Findings.FirstOrDefault(finding => finding.Server == device.Silo && finding.Process == device.GetProcess());

    /// <summary>Returns the message of the latest <see cref="WorkerFitness.IsFailedUpgrade"/>. Null if there is none.</summary>
    internal string? FindFailedUpgrade() =>
        Findings.LastOrDefault(finding => finding.Fitness.IsFailedUpgrade)?.Fitness.Lack;

    internal bool IsFit(ServerFinding finding) => finding.Fitness.Lack is null && finding.Fitness.Versions == Versions;

    internal bool IsUnfit(Device device) => Find(device) is { } finding && !IsFit(finding);

    /// <inheritdoc cref="DeviceNeeds.UnfitProcesses"/>
    internal List<string> ListUnfitProcesses() =>
        [.. Findings.Where(finding => !IsFit(finding)).Select(finding => finding.Process)];
}

/// <summary>The first report of a server's workers about a trial, or their first lack.</summary>
/// <param name="Process">The random id of the server's process. A server that restarts gets another try.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record ServerFinding(string Server, string Process, WorkerFitness Fitness)
{
    /// <summary>Returns the finding without a traceback.</summary>
    internal ServerFinding Shorten() => this with { Fitness = Fitness with { Lack = Fitness.Lack?.Split('\n')[0] } };
}
