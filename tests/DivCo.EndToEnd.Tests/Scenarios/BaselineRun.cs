namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// An undisturbed sweep, trained once for all tests. Sweeps that are killed, stopped and resumed must end with the same hashes.
/// Unless it's elastic, it trains on one worker instead of two, so the comparison also covers the number of workers.
/// </summary>
internal sealed class BaselineRun
{
    /// <summary>A sweep that trains for only a second or two, for tests that stop and resume it.</summary>
    public static readonly BaselineRun Short = new(Specs.Tiny(steps: 60, every: 10));

    /// <summary>A sweep that trains long enough to be disturbed several times, on one to three devices.</summary>
    public static readonly BaselineRun Elastic = new(
        Specs
            .Tiny(steps: 400, every: 100)
            .Replace("{workers: 2}", "{workers: [1, 3]}")
            .Replace("report_every: 2", "report_every: 1")
    );

    private readonly Lazy<Task<Hashes>> _hashes;

    public BaselineRun(string spec)
    {
        Spec = spec;
        _hashes = new(Run);
    }

    public string Spec { get; }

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
