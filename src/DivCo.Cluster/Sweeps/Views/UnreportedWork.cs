using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The steps and the checkpoints that a trial has in its folder. After a kill, the sweep's decisions may lack some of them.
/// They are only shown: a trial that continues verifies and reports them itself.
/// </summary>
/// <param name="Run">The run that was interrupted.</param>
/// <param name="Validated">The names of the metrics that come from a loop's validation.</param>
internal sealed record UnreportedWork(
    int Trial,
    int Run,
    LatestMetrics Latest,
    string[] Validated,
    IReadOnlyList<CheckpointEntry> Checkpoints
)
{
    /// <summary>Reads the folders of the queued and running trials. Leaves out those that can't be read.</summary>
    public static List<UnreportedWork> Read(CoordinatorState state, SweepFolder folder) =>
        [.. state.Live().Select(trial => TryRead(state, trial, folder.GetTrial(trial.Index))).OfType<UnreportedWork>()];

    /// <summary>Returns the sweep as it would be if its trials had reported their work. Trials that were resumed or deleted since stay as they are.</summary>
    public static CoordinatorState AddTo(CoordinatorState state, IEnumerable<UnreportedWork> all) =>
        all.Where(work =>
                state.Trials.ElementAtOrDefault(work.Trial) is { IsDeleted: false } trial && trial.Run == work.Run
            )
            .Aggregate(state, (known, work) => work.AddTo(known));

    private static UnreportedWork? TryRead(CoordinatorState state, TrialRecord trial, TrialFolders folders)
    {
        try
        {
            folders.CheckLinks();
            var hash = TrialHash.Of(SweepPlan.Resolve(state.Spec!, trial));
            var checkpoints = new CheckpointFolder(folders.Checkpoints);
            HashSet<string> validated = [];
            var found = FoundCheckpoints.Read(checkpoints.ListNames(), known: [], name =>
            {
                var written = checkpoints.Find(name, hash);
                validated.UnionWith(written.Manifest.Validation?.Metrics.Keys ?? []);
                return CheckpointEntry.From(written);
            });
            var latest = new MetricsFile(folders.Metrics, claim: null).ReadLatest().GetAwaiter().GetResult();
            string[] names = [.. validated.Union(latest.OfCheckpoints).Order(StringComparer.Ordinal)];
            return new(trial.Index, trial.Run, latest, names, found.Intact);
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or InvalidDataException or CheckpointException)
        {
            return null;
        }
    }

    private CoordinatorState AddTo(CoordinatorState state)
    {
        var trial = state.Trials[Trial];
        var report = trial.Report with
        {
            Metrics = Latest.Step >= trial.Step ? Latest.Values : trial.Report.Metrics,
            ValidationMetrics = trial.Report.ValidationMetrics is [_, ..] known
                ? known
                : TrainingWay.Of(state.Spec).ListValidated(Validated),
        };
        var step = Checkpoints.Select(entry => entry.Step).Append(Latest.Step).Append(trial.Step).Max();
        var news = Checkpoints.Where(entry => !entry.IsStale(trial.Checkpoints)).ToList();
        return SweepPlan.AddUnlisted(state.With([trial with { Step = step, Report = report }]), Trial, news);
    }
}
