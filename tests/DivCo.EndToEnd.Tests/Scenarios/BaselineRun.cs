using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// An undisturbed sweep, trained once for all tests. Sweeps that are killed, stopped and resumed must end with the same hashes.
/// A sweep for two workers trains on one, so the comparison also covers the number of workers.
/// </summary>
internal sealed class BaselineRun
{
    /// <summary>A sweep that trains for only a second or two, for tests that stop and resume it.</summary>
    public static readonly BaselineRun Short = new(Specs.Tiny(steps: 60, every: 10));

    private readonly Lazy<Task<Hashes>> _hashes;

    public BaselineRun(string spec)
    {
        Spec = spec;
        _hashes = new(Run);
    }

    public string Spec { get; }

    /// <summary>Checks that a sweep of <see cref="Specs.Tiny"/> has the hashes of a single worker that trains to the same step.</summary>
    public static async Task MustEqual(Sweep sweep)
    {
        var step = sweep.Status.Trials.Single().Checkpoint.Step;
        Assert.Equal(await new BaselineRun(Specs.Tiny(step, every: step)).Hashes(), Scenarios.Hashes.From(sweep));
    }

    public Task<Hashes> Hashes() => _hashes.Value;

    private async Task<Hashes> Run()
    {
        await using var scenario = new Scenario();
        return Scenarios.Hashes.From(
            await scenario.Run(
                "run",
                scenario.Write("tiny.yaml", Spec.Replace("{workers: 2}", "{workers: 1}")),
                "--processes",
                "1",
                "--devices",
                "cpu:2",
                "--results",
                scenario.Results,
                "--output",
                "json"
            )
        );
    }
}
