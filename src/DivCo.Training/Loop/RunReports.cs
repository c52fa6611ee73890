namespace DivCo.Training.Loop;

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
        var diagnostics = replica.ReadHistory().ListDiagnostics(); // a loop may log one of these names itself
        var all = metrics.ReadLatest().UnionBy(diagnostics, metric => metric.Key).ToDictionary();
        var report = new StepReport(replica.Step, new SortedDictionary<string, double>(all, StringComparer.Ordinal));
        replica.AddReport(report);
        metrics.RestartPace();
        if (run.IsFirstRank)
        {
            run.Report(report);
        }
    }
}
