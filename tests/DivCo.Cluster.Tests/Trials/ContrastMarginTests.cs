using DivCo.Api.V1;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials;

public sealed class ContrastMarginTests
{
    /// <summary>The features of the negatives are less similar to the query than those of the positive by 0.002.</summary>
    [Theory]
    [InlineData("paired", "mean", 1, 1)]
    [InlineData("paired", "mean", 0.1, 1)]
    [InlineData("unpaired", "mean", 1, 2)]
    [InlineData("class_conditional", "sum", 0.1, 32)]
    public void The_warning_names_a_temperature_with_which_the_same_features_cause_none(
        string task,
        string reduction,
        double tau,
        int queries
    )
    {
        var trial = Trial(task, reduction, tau);
        Assert.EndsWith(" 0.002", ContrastMargin.Advise(500, Loss(tau), trial), StringComparison.Ordinal);
        Assert.Null(ContrastMargin.Advise(500, Loss(0.002), Trial(task, reduction, 0.002)));
        Assert.Null(ContrastMargin.Advise(200, Loss(tau), trial));
        Assert.Null(ContrastMargin.Advise(500, Loss(tau), new(trial) { LambdaContra = 0 }));

        double Loss(double temperature) => queries * Math.Log(1 + (10 * Math.Exp(-0.002 / temperature)));
    }

    [Fact]
    public void Equal_features_give_a_temperature_that_a_trial_may_have() =>
        Assert.EndsWith(
            " 1E-06",
            ContrastMargin.Advise(500, Math.Log(11), Trial("paired", "mean", 1e-5)),
            StringComparison.Ordinal
        );

    [Fact]
    public void The_mean_covers_the_reports_since_the_checkpoint_before_and_at_least_ten()
    {
        var latest = new LatestMetrics();
        Train(1, 20, step => 1);
        Train(21, 40, step => step == 40 ? 0.4 : 2.4);
        Assert.Equal(40, latest.MeanContrast.Step);
        Assert.Equal(2.3, latest.MeanContrast.Loss, 1e-9);

        Train(41, 42, step => 0);
        Assert.Equal(40, latest.MeanContrast.Step);

        void Train(int first, int last, Func<int, double> loss)
        {
            for (var step = first; step <= last; step++)
            {
                latest.Add(Line(step, LineKind.Losses));
            }

            latest.Add(Line(last, LineKind.Checkpoint));

            MetricsLine Line(int step, LineKind kind) =>
                new("t/0", step, 1, kind, new Dictionary<string, double> { ["loss_contra"] = loss(step) });
        }
    }

    private static TrialSpec Trial(string task, string reduction, double tau) =>
        new()
        {
            Task = task,
            ContrastiveReduction = reduction,
            Tau = tau,
            Negatives = 10,
            BatchSize = 32,
            LambdaContra = 1,
        };
}
