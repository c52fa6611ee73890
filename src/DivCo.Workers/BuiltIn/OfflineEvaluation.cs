using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Sampling;

namespace DivCo.Workers;

/// <summary>The work of <c>divco evaluate</c> for the checkpoint of a built-in task.</summary>
internal sealed class OfflineEvaluation(EvaluationSettings settings, Terminal terminal)
{
    /// <summary>True to evaluate real images instead of generated ones.</summary>
    public required bool IsReal { get; init; }

    /// <summary>True if the user has named the metrics. Otherwise there are all that can be measured.</summary>
    public required bool HasChosenMetrics { get; init; }

    private bool HasOnlyEvaluatedMetrics => HasChosenMetrics && settings.Metrics.All(MetricNames.IsEvaluated);

    /// <summary>Returns the rows that provide the conditions: the test rows, or the training rows if the user allows that.</summary>
    /// <exception cref="DatasetException">There are no test rows.</exception>
    public DataRows OpenConditions(DataRows training, Func<DataRows> openTest)
    {
        try
        {
            return openTest();
        }
        catch (DatasetException e) when (e.IsWithoutTestImages && settings.Against == Split.Train)
        {
            terminal.WriteNotice("there are no validation images, so the conditions are those of the training images");
            return training;
        }
        catch (DatasetException e) when (e.IsWithoutTestImages && !IsReal)
        {
            throw new DatasetException(
                $"{e.Message}\nto compare with the training images instead, add --against train",
                e
            );
        }
    }

    /// <summary>Computes the metrics, and warns of those that are left out.</summary>
    /// <param name="step">The checkpoint's number of completed steps.</param>
    /// <exception cref="EvaluationException">A named metric doesn't exist.</exception>
    public EvaluationResult Run(
        Sampler sampler,
        int step,
        TrainingConfig config,
        DataRows training,
        DataRows test,
        BatchRunner runner
    )
    {
        CheckNames();
        var evaluated = settings with { Metrics = [.. settings.Metrics.Intersect(MetricNames.Evaluated)] };
        var result =
            evaluated.Metrics.Count > 0
                ? Evaluate(evaluated, sampler, step, training, test, runner)
                : new EvaluationResult(IsReal ? null : step, Images: 0, Sets: []);
        if (HasOnlyEvaluatedMetrics)
        {
            return result;
        }

        var judge = new Judge(training, settings.Against == Split.Test ? test : null, runner.Abort);
        var set = IsReal ? judge.JudgeReal(sampler, settings.Seed) : judge.PrepareMetrics(sampler, settings.Seed)();
        WarnOfLeftOut(set.LeftOut);
        if (set.BadRows.Count > 0)
        {
            terminal.WriteNotice($"warning: {BadRowText.Describe(set.BadRows)}");
        }

        if (MetricNames.WarnOfCopies(set.Metrics) is { } warning)
        {
            terminal.WriteNotice($"warning: the generator {warning}");
        }

        return result with
        {
            Images = result.Sets.Count > 0 ? result.Images : set.Images,
            Sets = [.. result.Sets, set],
        };
    }

    private void CheckNames()
    {
        List<string> known = [.. MetricNames.Evaluated, .. Judge.DistanceMetrics];
        if (settings.Metrics.Except(known).FirstOrDefault() is { } unknown)
        {
            throw new EvaluationException(
                $"metrics contains \"{unknown}\"; allowed: {string.Join(", ", known)}{NearestKey.Suggest(unknown, known)}"
            );
        }
    }

    private EvaluationResult Evaluate(
        EvaluationSettings evaluated,
        Sampler sampler,
        int step,
        DataRows training,
        DataRows test,
        BatchRunner runner
    )
    {
        using var evaluator = new Evaluator(evaluated, sampler, training, test, CacheFolder.Features);
        WarnOfLeftOut(evaluator.AnalyseRealImages(runner));
        if (!IsReal)
        {
            return evaluator.Evaluate(sampler, step, runner);
        }

        if (evaluator.CountRepeatedRealImages() is > 0 and var repeats)
        {
            terminal.WriteNotice(
                $"warning: {repeats} of the {settings.Samples} real images are repeats. This lowers recall and coverage, and recall can fall to 0. "
                    + "Use fewer --samples"
            );
        }

        return evaluator.EvaluateReal(sampler, runner);
    }

    private void WarnOfLeftOut(IReadOnlyDictionary<string, string> metrics)
    {
        foreach (var (metric, reason) in metrics)
        {
            terminal.WriteNotice($"warning: {metric} is left out: it {reason}");
        }
    }
}
