using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using Google.Protobuf.WellKnownTypes;
using YamlDotNet.Serialization;

namespace DivCo.Training.Tests.Golden;

/// <summary>A trial that tests compare with recorded results.</summary>
internal sealed record GoldenTrial(TrainingConfig Config, Dataset Data)
{
    public static string PathOf(string file) => Path.Combine(AppContext.BaseDirectory, "Golden", file);

    /// <summary>Returns the only trial of a sweep file in this folder. The file spells out its settings, so that a new default changes no result.</summary>
    public static GoldenTrial Read(string file) =>
        Open(SweepDefaults.Resolve(ResolvedSpec.Of(Parse(file)).Complete, []), file);

    /// <summary>Returns the first trial of a file in <c>examples/paper</c>, with the data set and the sizes of a file in this folder.</summary>
    public static GoldenTrial Read(string file, string paper)
    {
        var trial = ReadPaper(paper, "divco");
        var small = Parse(file).Trial;
        trial.Dataset = null;
        trial.MergeFrom(small);
        return Open(trial, file);
    }

    /// <summary>Returns the trial with seed 1 of a file in <c>examples/paper</c>.</summary>
    public static TrialSpec ReadPaper(string paper, string objective) =>
        SweepDefaults.Resolve(
            ResolvedSpec.Of(Parse($"Paper/{paper}.yaml")).Complete,
            [new("diversity_loss", Value.ForString(objective)), new("seed", Value.ForNumber(1))]
        );

    private static SweepSpec Parse(string file)
    {
        var yaml = new DeserializerBuilder()
            .WithAttemptingUnquotedStringTypeDeserialization()
            .Build()
            .Deserialize<Dictionary<string, object>>(File.ReadAllText(PathOf(file)));
        var spec = JsonSerializer.SerializeToNode(yaml["spec"])!.AsObject();
        spec.Remove("goal"); // the API has only its long form, and no trial depends on it
        return SweepSpec.Parser.ParseJson(spec.ToJsonString());
    }

    private static GoldenTrial Open(TrialSpec trial, string file)
    {
        var folder = Path.GetDirectoryName(PathOf(file))!;
        if (trial.Dataset.HasPath)
        {
            trial.Dataset.Path = Path.GetFullPath(trial.Dataset.Path, folder);
        }

        var config = TrainingConfig.Parse(trial);
        return new GoldenTrial(config, DatasetCatalog.Open(config, Split.Train, dataRoot: null));
    }
}
