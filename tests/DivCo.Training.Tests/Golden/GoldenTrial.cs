using System.Text.Json;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using YamlDotNet.Serialization;

namespace DivCo.Training.Tests.Golden;

/// <summary>The only trial of a sweep file in this folder. The files spell out their settings, so that a new default changes no result.</summary>
internal sealed record GoldenTrial(TrainingConfig Config, Dataset Data)
{
    public static string PathOf(string file) => Path.Combine(AppContext.BaseDirectory, "Golden", file);

    public static GoldenTrial Read(string file)
    {
        var folder = Path.GetDirectoryName(PathOf(file))!;
        var yaml = new DeserializerBuilder()
            .WithAttemptingUnquotedStringTypeDeserialization()
            .Build()
            .Deserialize<Dictionary<string, object>>(File.ReadAllText(PathOf(file)));
        var spec = SweepSpec.Parser.ParseJson(JsonSerializer.Serialize(yaml["spec"]));
        if (spec.Trial.Dataset.HasPath)
        {
            spec.Trial.Dataset.Path = Path.GetFullPath(spec.Trial.Dataset.Path, folder);
        }

        var trial = SweepDefaults.Resolve(SweepDefaults.Apply(spec), []);
        var config = TrainingConfig.Parse(trial, network => Path.GetFullPath(network, folder));
        return new GoldenTrial(config, DatasetCatalog.Open(config, Split.Train, dataRoot: null));
    }
}
