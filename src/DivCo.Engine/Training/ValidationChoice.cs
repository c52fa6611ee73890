using DivCo.Api.V1;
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
/// <param name="goal">See <see cref="TrainingRun.KeepsBestBy"/>.</param>
/// <param name="lastStep">The step after which the run ends.</param>
internal sealed class ValidationChoice(Metric? goal, int keepLast, int keepBest, int lastStep)
{
    /// <summary>The best scores so far. A lower one is better.</summary>
    private List<double> _best = [];

    /// <summary>Counts the next validation. Returns true if the sweep may keep its checkpoint.</summary>
    public bool Count(LatestValidation validation)
    {
        // A user who keeps more than the usual number wants the newest ones wherever the trial ends.
        if (goal is null || keepLast > CheckpointSteps.UsualKeepLast)
        {
            return true;
        }

        var value = validation.Metrics.GetValueOrDefault(goal.Name, double.NaN);
        var isAmongBest = double.IsFinite(value) && Rank(goal.Direction == SweepSpecRules.Maximize ? -value : value);
        var isAmongLast = validation.Step + ((long)keepLast * validation.Gap) > lastStep;
        return isAmongBest || isAmongLast;
    }

    /// <summary>Adds a score, and returns true if it's among the best. Of equal ones, the later one wins, as in the sweep.</summary>
    private bool Rank(double score)
    {
        _best = [.. _best.Append(score).Order().Take(keepBest)];
        return _best.Contains(score);
    }
}
