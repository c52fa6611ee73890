namespace DivCo.Engine.Training;

/// <summary>The part of a run that finds and explains a divergence, and ranks that differ. All ranks must make the same calls.</summary>
internal sealed class RunChecks(
    TrainingRun run,
    RunCheckpoints checkpoints,
    PauseExchange exchange,
    CancellationToken abort
)
{
    private Replica Replica => run.Replica;

    /// <summary>Returns null if the training may go on, or if no check is due.</summary>
    public Divergence? FindDivergence(DueWork due) =>
        due.Reading ? Replica.FindDivergence(checksState: due.Checkpoint) : null;

    /// <inheritdoc cref="RankComparison.Check" path="/exception"/>
    public void ProveAndCompare(DueWork due, Divergence? divergence)
    {
        if (divergence is null)
        {
            Replica.Prove(due, abort);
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

        if (!run.IsFirstRank)
        {
            throw Explainer.Summarize(run, divergence);
        }

        // The explanation may replace the replica's state.
        checkpoints.Flush();
        throw Explainer.Explain(run, divergence, abort);
    }
}
