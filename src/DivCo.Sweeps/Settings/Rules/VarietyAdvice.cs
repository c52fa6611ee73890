using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The advice for a trial on pairs whose samples hardly vary. One target for each input can't show whether that's a fault.</summary>
public static class VarietyAdvice
{
    /// <summary>Below this ratio, the samples in a row of a picture look nearly the same.</summary>
    private const double LeastRatio = 0.4;

    /// <summary>Below this gap, the samples equal their targets, so the task has one right answer.</summary>
    private const double ExactFit = 0.02;

    /// <summary>A shorter training only tries out a setup, and says nothing about its loss.</summary>
    private const int LeastSteps = 500;

    /// <summary>Returns the advice for a sweep's best trial. Null if it varies enough, has no targets, is short, or is still training.</summary>
    public static string? Find(Sweep sweep)
    {
        var best = sweep.Status.Trials.FirstOrDefault(trial => trial.Id == sweep.Status.Best);
        var ratio = best?.ResultMetric(MetricNames.SpreadRatio);
        if (
            best is not { State: State.Succeeded or State.Stopped or State.CutShort, Step: >= LeastSteps }
            || !TrainingWay.Of(sweep.Spec).Defines(MetricNames.SpreadRatio)
            || ratio is not < LeastRatio
            || best.Metrics.GetValueOrDefault(MetricNames.FitGap, 1) < ExactFit
        )
        {
            return null;
        }

        var isRandom = best.Metrics.ContainsKey(MetricNames.SampleVariance);
        var advice = AdviseChange(sweep.Spec, best, isRandom);
        return $"{best.Id} generates nearly the same image each time for one input: its {MetricNames.SpreadRatio} is {ratio:0.00}, where 1 is as varied as the real images. "
            + $"That's fine if an input has only one right answer, as in denoising. For more variety, train longer, or {advice}.";
    }

    /// <summary>Returns the change that would make a trial's samples vary more.</summary>
    /// <param name="isRandom">False if the generator has no latents.</param>
    private static string AdviseChange(SweepSpec spec, Trial trial, bool isRandom)
    {
        if (!isRandom)
        {
            return "set model.latent_dim: 8 and diversity_loss: divco";
        }

        var settings = SweepDefaults.Resolve(spec, trial.Parameters);
        return Objectives.All.FirstOrDefault(objective => objective.IsIn(settings)) is { } term
            ? $"raise {term.Weight} above {term.WeightIn(settings):G3}"
            : "set diversity_loss: divco, and search lambda_contra";
    }
}
