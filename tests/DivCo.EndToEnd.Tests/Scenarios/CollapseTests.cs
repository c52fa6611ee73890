using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Trials that collapse because of an extreme learning rate, and one healthy trial.</summary>
public sealed class CollapseTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_collapsed_trial_stops_and_a_healthy_one_continues()
    {
        await using var scenario = new Scenario();
        await scenario.Server("north", devices: 2);
        var well = await scenario.Submit(Spec(rate: 0.002, steps: 250));
        var sweep = await scenario.Submit(Spec(rate: 0.5));
        var collapsed = (await sweep.WaitForEnd(State.Stopped)).Status.Trials[0];
        var healthy = (await well.WaitForSuccess()).Status.Trials[0];
        Assert.Equal((250, null), (healthy.Step, healthy.Collapse));

        // The step and the kind of the collapse depend on rounding errors, which differ between processors.
        Assert.InRange(collapsed.Collapse.Step, 100, 400);
        Assert.Matches("discriminator has won|mode collapse", collapsed.Collapse.Reason);
        Assert.Mentions(collapsed.Reason, $"step {collapsed.Collapse.Step}", collapsed.Collapse.Reason);

        var shown = await scenario.Run("get", $"{sweep.Id}/0", "--output", "json");
        Assert.Mentions(shown.Output, collapsed.Collapse.Reason);
    }

    private static string Spec(double rate, int steps = 5000) =>
        $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: collapse}
            spec:
              seed: 1
              on_collapse: stop
              resources: {workers: 1}
              trial:
                task: class_conditional
                dataset: {name: modes}
                model: {width: 4, image_size: 32, latent_dim: 16, feature_dim: 16}
                optimizer: {lr: {{rate}}}
                batch_size: 8
                negatives: 4
                lambda_contra: 0
                steps: {{steps}}
                shards: {data: 1}
                checkpoint: {every: 25, keep_last: 1000, keep_best: 0}
                report_every: 25
            """;
}
