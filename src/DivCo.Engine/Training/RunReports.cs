namespace DivCo.Engine.Training;

/// <summary>The part of a run that reports its losses. Every rank keeps the reports, and rank 0 delivers them.</summary>
internal sealed class RunReports(TrainingRun run, ReportedMetrics metrics)
{
    public void Write(DueWork due, Divergence? divergence)
    {
        // The trial's last report shows how it diverged.
        if (!due.Report && divergence is null)
        {
            return;
        }

        var replica = run.Replica;
        var history = replica.ReadHistory();
        var latest = metrics.ReadLatest();
        var report = new StepReport(replica.Step, Join(latest, history.ListDiagnostics()))
        {
            Validated = replica.IsValidated ? Join(latest, history.Validation!.Metrics) : null,
        };
        replica.AddReport(report);
        metrics.RestartPace();
        if (run.IsFirstRank)
        {
            run.Report(report);
        }
    }

    /// <summary>If both have a name, the first value counts, because a loop may log a name such as lr/model itself.</summary>
    private static SortedDictionary<string, double> Join(
        IReadOnlyDictionary<string, double> first,
        IReadOnlyDictionary<string, double> second
    ) => new(first.UnionBy(second, metric => metric.Key).ToDictionary(), StringComparer.Ordinal);
}
