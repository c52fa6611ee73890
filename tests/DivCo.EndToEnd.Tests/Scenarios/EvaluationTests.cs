using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Trials that evaluate their own checkpoints, with workers in several processes.</summary>
public sealed class EvaluationTests(SharedServers shared) : IClassFixture<SharedServers>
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

    [Theory]
    [InlineData("class_conditional", "fashion-mnist")]
    [InlineData("paired", "edges-to-fashion")]
    [InlineData("unpaired", "sneakers-to-boots")]
    [Trait("speed", "long")]
    public async Task The_default_metric_is_that_of_evaluate_on_the_test_images_for_any_number_of_workers(
        string task,
        string dataset
    )
    {
        await using var scenario = await shared.Join();
        var spec = Specs
            .Translation(task, dataset, steps: 2)
            .Replace("workers: [1, 2] ", "workers: 2")
            .Replace("batch_size: 4", "batch_size: 8");
        var two = await (await scenario.Submit(spec)).WaitForSuccess();
        var one = await (await scenario.Submit(spec.Replace("workers: 2", "workers: 1"))).WaitForSuccess();
        var evaluated = await scenario.Run(
            "evaluate",
            $"{one.Id}/0",
            "--metrics",
            MetricNames.ImageDistance,
            "--output",
            "json"
        );
        evaluated.MustSucceed();
        Assert.Mentions(
            evaluated.Output,
            "ResNet18",
            task == "paired" ? "80 validation images" : "320 validation images"
        );
        foreach (var name in (string[])[MetricNames.ImageDistance, MetricNames.RealismGap, MetricNames.FitGap])
        {
            var expected = evaluated.Json.GetProperty("figures").GetProperty(name).GetDouble();
            Assert.All([one, two], sweep => Assert.Equal(expected, sweep.Status.Trials[0].Checkpoint.Metrics[name]));
        }
    }

    private static string Evaluated(int workers) =>
        Specs
            .Tiny(workers: workers)
            .Replace("goal: {diversity: maximize}", "goal: frechet_distance")
            .Replace("report_every: 2", "report_every: 2\n    evaluation: {samples: 100}");

    private static SortedDictionary<string, double> Figures(Sweep sweep) =>
        new(
            sweep
                .Status.Trials.Single()
                .Checkpoint.Metrics.Where(metric => MetricNames.IsEvaluated(metric.Key))
                .ToDictionary(),
            StringComparer.Ordinal
        );
}
