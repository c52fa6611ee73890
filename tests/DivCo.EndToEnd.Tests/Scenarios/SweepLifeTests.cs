using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Sweeps that stop trials early, survive a kill, and continue after their end.</summary>
public sealed class SweepLifeTests
{
    /// <summary>A trial ends with the same weights even if it was paused and resumed, or if its server was killed.</summary>
    [Fact]
    [Trait("speed", "long")]
    public async Task Paused_and_resumed_trials_have_the_same_weights()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", devices: 2);
        var spec = Specs
            .Tiny(steps: 12, workers: 1, every: 2)
            .Replace("{data: 4}", "{data: 1}", StringComparison.Ordinal)
            .Replace("max_trials: 1, max_concurrent: 1", "max_trials: 9, max_concurrent: 2", StringComparison.Ordinal);
        var sweep = await scenario.Submit(
            spec.Replace(
                "  trial:",
                "  early_terminate: {type: asha, min_steps: 2, eta: 3}\n  trial:",
                StringComparison.Ordinal
            ),
            "--id",
            "asha"
        );
        await sweep.WaitUntil("have a paused trial", now => now.Status.Counts.Paused > 0);
        await server.Kill();
        await scenario.Server("next", devices: 2);
        var halted = (await sweep.WaitForSuccess()).Status.Trials;
        Assert.Equal(9, halted.Count);
        Assert.Contains(halted, trial =>
            trial.State == State.Stopped && trial.Reason.StartsWith("rank ", StringComparison.Ordinal)
        );
        Assert.InRange(halted.Sum(trial => trial.Step), 9 * 2, (9 * 12) - 20);

        // A user resumes two of the paused trials and adds a new one.
        foreach (var trial in halted.Where(trial => trial.State == State.Stopped).Take(2))
        {
            (await scenario.Run("resume", trial.Id)).MustSucceed();
        }

        (await scenario.Run("extend", "asha", "--trials", "1")).MustSucceed();
        var after = await sweep.WaitUntil("have ten trials and end", now =>
            now.Status.Trials.Count == 10 && now.Status.State == State.Succeeded
        );
        var whole = await scenario.Submit(spec, "--id", "whole", "--set", "checkpoint.every=12");
        var undisturbed = (await whole.WaitForSuccess())
            .Status.Trials.Take(9)
            .ToDictionary(trial => trial.Id.Split('/')[1], trial => trial.Checkpoint.WeightsSha256);
        var finished = after.Status.Trials.Take(9).Where(trial => trial.State == State.Succeeded).ToList();
        Assert.InRange(finished.Count, 3, 9);
        Assert.All(finished, trial =>
            Assert.Equal(undisturbed[trial.Id.Split('/')[1]], trial.Checkpoint.WeightsSha256)
        );
        Assert.Mentions((await scenario.Run("why", "asha/0")).Output, "random");
    }
}
