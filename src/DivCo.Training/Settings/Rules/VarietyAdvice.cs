using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Settings;

/// <summary>The advice for a trial on pairs whose samples hardly vary. One target for each input can't show whether that's a fault.</summary>
public static class VarietyAdvice
{
    /// <summary>Below this ratio, the samples in a row of a picture look nearly the same.</summary>
    private const double LeastRatio = 0.4;

    /// <summary>Below this gap, the samples equal their targets, so the task has one right answer.</summary>
    private const double ExactFit = 0.02;

    /// <summary>Returns the advice for a sweep's best trial. Null if it varies enough, has no targets, or is still training.</summary>
    public static string? Find(Sweep sweep)
    {
        var best = sweep.Status.Trials.FirstOrDefault(trial => trial.Id == sweep.Status.Best);
        var ratio = best?.Metrics.GetValueOrDefault(MetricNames.SpreadRatio, double.NaN);
        if (
            best is not { State: State.Succeeded or State.Stopped }
            || ratio is not < LeastRatio
            || best.Metrics.GetValueOrDefault(MetricNames.FitGap, 1) < ExactFit
        )
        {
            return null;
        }

        return $"the samples of {best.Id} vary far too little for their error, if an input has several right answers: its {MetricNames.SpreadRatio} is {ratio:0.00}, and the right variety gives 1. "
            + $"For more variety, {ChooseDial(sweep.Spec, best)}. With one right answer, as in denoising, this is no fault";
    }

    private static string ChooseDial(SweepSpec spec, Trial trial)
    {
        var isRandom = trial.Metrics.ContainsKey(MetricNames.SampleVariance);
        if (PythonStepFields.HasStep(spec))
        {
            return isRandom
                ? "add DivCo's contrastive term or raise its weight, or lower the weight of a term that compares samples with their targets"
                : "give the generator a random latent";
        }

        if (!isRandom)
        {
            return "set model.latent_dim: 8 and objective: divco";
        }

        var settings = SweepDefaults.Resolve(SweepDefaults.Apply(spec), trial.Parameters);
        return Declarations.Objectives.FirstOrDefault(objective => objective.IsIn(settings)) is { } term
            ? $"raise {term.Weight} above {term.WeightIn(settings):G3}"
            : "set objective: divco, and search lambda_contra";
    }
}
