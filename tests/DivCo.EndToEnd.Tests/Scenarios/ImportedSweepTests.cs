using DivCo.EndToEnd.Tests.Processes;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that sweep files of other tools can be imported, validated and trained.</summary>
public sealed class ImportedSweepTests
{
    private static readonly string _imports = Path.Combine(
        Installation.Repository,
        "tests",
        "DivCo.Cli.Tests",
        "Imports"
    );

    public static TheoryData<string> Files() =>
        [.. Directory.GetFiles(_imports).Select(file => Path.GetFileName(file)!).Order(StringComparer.Ordinal)];

    [Theory]
    [MemberData(nameof(Files))]
    [Trait("speed", "long")]
    public Task The_first_trial_of_each_imported_file_trains(string file) => Train(file);

    private static async Task Train(string file)
    {
        await using var scenario = new Scenario();
        await scenario.Server("only", devices: 2);
        var import = await scenario.Run("import", Path.Combine(_imports, file));
        import.MustSucceed();
        var validated = await scenario.Run(
            "validate",
            scenario.Write("imported.yaml", import.Output),
            "--output",
            "json"
        );
        validated.MustSucceed();
        var sweep = await scenario.Submit(
            Shortened(JsonParser.Default.Parse<SweepSpec>(validated.Json.GetProperty("spec").GetRawText()))
        );
        var trial = Assert.Single((await sweep.WaitForSuccess()).Status.Trials);
        Assert.Equal((2, 2), (trial.Step, trial.Checkpoint.Step));
        TestContext.Current.TestOutputHelper?.WriteLine($"{file}: {trial.Parameters}");
    }

    /// <summary>Returns the same search, but with one trial of two steps, a small network, and data that need no download.</summary>
    private static string Shortened(SweepSpec spec)
    {
        spec.Parameters.Remove("steps");
        spec.EarlyTerminate = null;
        spec.Limits.MaxTrials = 1;
        (spec.Trial.Steps, spec.Trial.Checkpoint.Every, spec.Trial.ReportEvery, spec.Trial.Dataset.Name) = (
            2,
            2,
            1,
            "modes"
        );
        if (!spec.Parameters.ContainsKey("model.width"))
        {
            spec.Trial.Model.Width = 8;
        }

        if (spec.Trial.Evaluation is { } evaluation)
        {
            (evaluation.Samples, evaluation.ImagesPerStep) = (100, 400);
        }

        return SweepDocument.Write(spec);
    }
}
