using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;

namespace DivCo.Training.Tests.Evaluation;

public sealed class TrialEvaluationTests
{
    [Fact]
    public void A_trial_evaluates_itself_as_its_spec_says()
    {
        var trial = Complete(new EvaluationSpec { Samples = 300 });
        var test = Modes.Create(32, 1, Split.Test);
        var evaluation = TrialEvaluation.Parse(trial, () => test, "/data/feature-nets", path => path)!;
        Assert.Equal(
            (200, 300, "/data/feature-nets"),
            (evaluation.Every, evaluation.Settings.Samples, evaluation.CacheFolder)
        );
        Assert.Same(test, evaluation.Test);
        Assert.Equal(MetricNames.Evaluated, evaluation.Settings.Metrics);
    }

    [Fact]
    public void A_trial_without_evaluation_needs_no_test_images() =>
        Assert.Null(
            TrialEvaluation.Parse(
                Complete(null),
                () => throw new InvalidOperationException("opened"),
                "/data/feature-nets",
                path => path
            )
        );

    private static TrialSpec Complete(EvaluationSpec? evaluation) =>
        ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "x",
                    Trial = new TrialSpec { Evaluation = evaluation },
                }
            )
            .Complete.Trial;
}
