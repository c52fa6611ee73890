namespace DivCo.Training.Loop;

/// <summary>The part of a run that finds and explains skips, a divergence and ranks that differ. All ranks must make the same calls.</summary>
internal sealed class RunChecks(
    TrainingRun run,
    RunCheckpoints checkpoints,
    PauseExchange exchange,
    CancellationToken abort
)
{
    private long? _reportedSkips;

    private Replica Replica => run.Replica;

    public void Begin()
    {
        if (run.IsFirstRank)
        {
            Replica.Explainer.Begin(Replica);
        }
    }

    public void ReportSkips()
    {
        if (Replica.KnownSkips.Total != _reportedSkips)
        {
            _reportedSkips = Replica.KnownSkips.Total;
            Replica.ExamineTogether(run.IsFirstRank, () => Replica.Explainer.ReportSkips(run, abort));
        }
    }

    /// <summary>Returns null if the training may go on, or if no check is due.</summary>
    public Divergence? FindDivergence(DueWork due) =>
        due.Reading ? Divergence.Find(Replica, checksState: due.Checkpoint) : null;

    /// <inheritdoc cref="RankComparison.Check" path="/exception"/>
    public void AuditAndCompare(DueWork due, Divergence? divergence)
    {
        if (due.Checkpoint && divergence is null)
        {
            Replica.Audit(due.IsLast, abort);
        }

        if (due.Reading)
        {
            RankComparison.Check(run, exchange, hasDiverged: divergence is not null, comparesStates: due.Checkpoint);
        }
    }

    /// <exception cref="DivergedException">There is a divergence. On rank 0, the message explains it.</exception>
    public void ThrowIfDiverged(Divergence? divergence)
    {
        if (divergence is null)
        {
            return;
        }

        var failure = Explainer.Summarize(run, divergence);
        if (divergence.FirstSkip is not null)
        {
            Replica.ExamineTogether(run.IsFirstRank, Explain);
        }
        else if (run.IsFirstRank)
        {
            Explain();
        }

        throw failure;

        void Explain()
        {
            // The explanation may replace the replica's state.
            checkpoints.Flush();
            failure = Replica.Explainer.Explain(run, divergence, abort);
        }
    }
}
