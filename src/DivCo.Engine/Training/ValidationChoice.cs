using DivCo.Engine.Diagnosis;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>
/// Chooses the validations whose checkpoints the sweep may keep. It would delete those of the others at once, and reports have their metrics anyway.
/// </summary>
/// <remarks>
/// It only knows the validations of its own run. So a new run saves some more than it must, but never misses a best one, even if the code, the data
/// or the goal have changed.
/// </remarks>
/// <param name="keeps">See <see cref="TrainingRun.Keeps"/>.</param>
/// <param name="lastStep">The step after which the run ends.</param>
internal sealed class ValidationChoice(KeepRule? keeps, int lastStep)
{
    /// <summary>The best scores so far. A lower one is better.</summary>
    private List<double> _best = [];

    /// <summary>Counts the next validation. Returns true if the sweep may keep its checkpoint.</summary>
    public bool Count(LatestValidation validation)
    {
        // A user who keeps more than the usual number wants the newest ones wherever the trial ends.
        if (keeps is null || keeps.Last > CheckpointSteps.UsualKeepLast)
        {
            return true;
        }

        var value = validation.Metrics.GetValueOrDefault(keeps.Goal.Name, double.NaN);
        var score = keeps.Goal.Direction == SweepSpecRules.Maximize ? -value : value;
        var isAmongBest = double.IsFinite(score) && Rank(score, keeps.Best);
        var isAmongLast = validation.Step + ((long)keeps.Last * validation.Gap) > lastStep;
        return isAmongBest || isAmongLast;
    }

    /// <summary>Adds a score, and returns true if it's among the best. Of equal ones, the later one wins, as in the sweep.</summary>
    private bool Rank(double score, int places)
    {
        _best = [.. _best.Append(score).Order().Take(places)];
        return _best.Contains(score);
    }
}
