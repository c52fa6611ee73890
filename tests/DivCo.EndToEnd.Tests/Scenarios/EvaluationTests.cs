using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Trials that evaluate their own checkpoints, with workers in several processes.</summary>
public sealed class EvaluationTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task One_worker_and_three_in_two_processes_give_the_same_figures_and_the_weights_of_a_trial_without_them()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north", devices: 2);
        await scenario.Server("south", devices: 1);
        var plain = await (await scenario.Submit(Specs.Tiny(workers: 1))).WaitForSuccess();
        var alone = await (await scenario.Submit(Evaluated(workers: 1))).WaitForSuccess();
        var three = await (await scenario.Submit(Evaluated(workers: 3))).WaitForSuccess();

        Assert.Equal(Hashes.From(plain).Weights, Hashes.From(alone).Weights);
        Assert.Equal(Hashes.From(plain).Weights, Hashes.From(three).Weights);
        Assert.Empty(Figures(plain));
        Assert.Equal(
            MetricNames
                .Evaluated.Except([MetricNames.TargetError, MetricNames.NearestError])
                .Order(StringComparer.Ordinal),
            Figures(alone).Keys
        );
        Assert.Equal(Figures(alone), Figures(three));
        Assert.Equal(alone.Status.Trials.Single().Id, alone.Status.Best);

        // Both trials share the real images' features, two kinds of radii and bins.
        Assert.Equal(4, Directory.GetFiles(Path.Combine(scenario.Data, "feature-nets")).Length);
    }

    private static string Evaluated(int workers) =>
        Specs
            .Tiny(workers: workers)
            .Replace("metric: {name: diversity, goal: maximize}", "metric: {name: frechet_distance}")
            .Replace("report_every: 2", "report_every: 2\n    evaluation: {samples: 100, images_per_step: 100}");

    private static SortedDictionary<string, double> Figures(Sweep sweep) =>
        new(
            sweep
                .Status.Trials.Single()
                .Checkpoint.Metrics.Where(metric => MetricNames.IsEvaluated(metric.Key))
                .ToDictionary(),
            StringComparer.Ordinal
        );
}
