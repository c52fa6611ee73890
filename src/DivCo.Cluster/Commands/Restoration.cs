using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Protocol;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace DivCo.Cluster.Commands;

/// <summary>
/// The implementation of <c>divco restore</c>: adds the sweeps that are in the results folder, but missing in the records (the
/// cluster's stored state). The command never changes sweeps that are in the records, so servers can keep running.
/// </summary>
internal static class Restoration
{
    /// <param name="isDryRun">True to only show what would be done.</param>
    /// <exception cref="RedisException">Redis can't be used, or has the records of another results folder.</exception>
    public static async Task<List<RestoredSweep>> Run(
        ServerOptions options,
        bool isDryRun,
        CancellationToken cancellation
    )
    {
        List<RestoredSweep> sweeps = [];
        if (options.Redis is { } redis)
        {
            await RedisCheck.Run(redis, cancellation);
            await using var records = new RedisRecords(redis, options.Cluster, options.Results);
            var finding = await records.Inspect();
            var cluster = new ClusterOptions { ClusterId = options.Cluster, ServiceId = options.Cluster };
            await using var journal = new RedisJournal(redis, new OptionsWrapper<ClusterOptions>(cluster));
            sweeps = await Restore(options, journal, isDryRun, cancellation);
            if (finding == RecordsFinding.Lost && !isDryRun)
            {
                // Write the identity of the records last. Servers wait for it, so none of them sees incomplete records.
                await records.Adopt();
            }
        }
        else
        {
            var store = isDryRun && !Directory.Exists(options.Data) ? null : Open(options);
            sweeps = await Restore(options, store is null ? null : new FolderJournal(store), isDryRun, cancellation);
        }

        return sweeps;
    }

    /// <param name="journal">Null if there are no records yet.</param>
    private static async Task<List<RestoredSweep>> Restore(
        ServerOptions options,
        IJournal? journal,
        bool isDryRun,
        CancellationToken cancellation
    )
    {
        List<RestoredSweep> sweeps = [];
        foreach (var id in SweepResults.List(options.Results))
        {
            cancellation.ThrowIfCancellationRequested();
            if (journal is not null && await SweepRecord.Exists(journal, id))
            {
                continue;
            }

            var results = new SweepResults(id, options);
            try
            {
                var rebuilt = results.Rebuild();
                if (!isDryRun)
                {
                    // First add the sweep to the catalog, the list of all sweeps. If the process crashes before it writes the record, the
                    // catalog skips that sweep. In the other order, a crash could leave a record that the catalog doesn't list.
                    await RestoredSweeps.Add(journal!, id);
                    await SweepRecord.TryRestore(
                        journal!,
                        id,
                        rebuilt,
                        new DecisionFile(options.GetSweepFolder(id)).ReadEnd().Length
                    );
                }

                sweeps.Add(RestoredSweep.Create(id, rebuilt, results.Unusable));
            }
            catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
            {
                sweeps.Add(new RestoredSweep(id) { Problem = e.Message });
            }
        }

        return sweeps;
    }

    private static FolderStore Open(ServerOptions options)
    {
        RecordsFolder.Create(options.Data, options.Results);
        return new FolderStore(new FolderOptions { Path = options.Data });
    }

    public static string Describe(List<RestoredSweep> sweeps, ServerOptions options, bool isDryRun)
    {
        if (SweepResults.List(options.Results).Count == 0)
        {
            return $"{options.Results} has no sweeps; set --results to the folder that the servers use";
        }

        if (sweeps.Count == 0)
        {
            return $"the records have all sweeps in {options.Results}; nothing to restore";
        }

        var restored = sweeps.Where(sweep => sweep.Problem is null).ToList();
        var verb = isDryRun ? "would be restored" : "restored";
        List<string> lines = [.. sweeps.Select(sweep => sweep.ToString())];
        lines.Add($"{restored.Count} of {CountText.Format(sweeps.Count, "sweep")} {verb}");
        if (restored.Count > 0)
        {
            lines.Add(
                "not in the results, so not restored: the events in 'divco why', and the options --fresh and --inexact"
            );
        }

        lines.AddRange(
            restored
                .Where(sweep => sweep.WasRunning)
                .Select(sweep =>
                    $"{sweep.Id} was running and {(isDryRun ? "would be" : "is now")} stopped; to continue it: divco resume {sweep.Id}"
                )
        );
        if (isDryRun)
        {
            lines.Add("nothing was changed; to restore, run the command without --dry-run. Servers can keep running");
        }

        if (options.Redis is not null)
        {
            lines.Add("servers that have lost their records restart automatically after the restoration");
        }

        return string.Join('\n', lines);
    }
}

/// <summary>The result of restoring one sweep, as text and as JSON.</summary>
internal sealed record RestoredSweep(string Id)
{
    private const int MaxNamed = 5;

    /// <summary>The reason why the sweep can't be restored. Null if it can be restored.</summary>
    public string? Problem { get; init; }

    public string State { get; init; } = "";

    /// <summary>True if the sweep hadn't ended. Such a sweep is stopped after the restoration.</summary>
    public bool WasRunning { get; init; }

    public int Trials { get; init; }

    public int Checkpoints { get; init; }

    /// <summary>Null if the results don't say who submitted the sweep. Only operators can change a sweep without a known submitter.</summary>
    public string? SubmittedBy { get; init; }

    /// <summary>Checkpoints that are damaged or belong to another trial. Their files stay on disk.</summary>
    public IReadOnlyList<string> UnusableCheckpoints { get; init; } = [];

    public static RestoredSweep Create(string id, RebuiltSweep sweep, IReadOnlyList<string> unusable) =>
        new(id)
        {
            State = ClusterTelemetry.ToSnakeCase(sweep.State.Phase),
            WasRunning = sweep.Events.Any(one => one.Ended == true),
            Trials = sweep.State.Trials.Count,
            Checkpoints = sweep.State.Trials.Sum(trial => trial.Checkpoints.Count),
            SubmittedBy = sweep.State.SubmittedBy,
            UnusableCheckpoints = unusable,
        };

    public override string ToString()
    {
        if (Problem is not null)
        {
            return $"{Id}: can't be restored: {Problem}";
        }

        var submitter = SubmittedBy is null
            ? "submitter unknown, so only operators can change it"
            : $"submitted by {SubmittedBy}";
        var named = string.Join(", ", UnusableCheckpoints.Take(MaxNamed));
        var unusable =
            UnusableCheckpoints.Count == 0
                ? ""
                : $"; {CountText.Format(UnusableCheckpoints.Count, "checkpoint")} can't be used and stay on disk: {named}{(UnusableCheckpoints.Count > MaxNamed ? ", ..." : "")}";
        return $"{Id}: {State}, {CountText.Format(Trials, "trial")}, {CountText.Format(Checkpoints, "checkpoint")}, {submitter}{unusable}";
    }
}
