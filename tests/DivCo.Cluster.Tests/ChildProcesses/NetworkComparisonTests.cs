using DivCo.Cluster.ChildProcesses;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.Exported;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.ChildProcesses;

public sealed class NetworkComparisonTests
{
    [Fact]
    public void Every_value_that_decides_a_shape_is_compared_once()
    {
        var sweep = new SweepSpec
        {
            Name = "s",
            Method = "random",
            Trial = new TrialSpec { Model = new ModelSpec { Discriminator = "d.pt2" } },
        };
        sweep.Parameters["model.generator"] = new ParameterSpec
        {
            Values = { Value.ForString("a.pt2"), Value.ForString("b.pt2") },
        };
        sweep.Parameters["model.latent_dim"] = new ParameterSpec
        {
            Distribution = "int_uniform",
            Min = 10,
            Max = 100,
        };
        sweep.Parameters["tau"] = new ParameterSpec { Values = { Value.ForNumber(0.1), Value.ForNumber(0.5) } };
        Assert.Equal(
            [("a.pt2", 10, 0.1), ("b.pt2", 10, 0.1), ("a.pt2", 100, 0.1)],
            NetworkComparison
                .SelectTrials(SweepDefaults.Apply(sweep))
                .Select(trial => (trial.Model.Generator, trial.Model.LatentDim, trial.Tau))
        );
    }

    [Fact]
    public void Every_network_is_tried_in_every_precision_with_and_without_R1()
    {
        var sweep = new SweepSpec { Name = "s", Method = "random" };
        sweep.Parameters["model.discriminator"] = new()
        {
            Values = { Value.ForString("a.pt2"), Value.ForString("b.pt2") },
        };
        sweep.Parameters["precision"] = new() { Values = { Value.ForString("float32"), Value.ForString("bf16") } };
        sweep.Parameters["r1"] = new() { Values = { Value.ForNumber(0), Value.ForNumber(1), Value.ForNumber(10) } };
        Assert.Equal(
            from network in (string[])["a.pt2", "b.pt2"]
            from isBf16 in (bool[])[false, true]
            from r1 in (double[])[0, 1]
            select (network, isBf16, r1),
            NetworkComparison
                .SelectTrials(SweepDefaults.Apply(sweep))
                .Select(trial => (trial.Model.Discriminator, trial.Precision == "bf16", trial.R1))
        );
    }

    [Fact]
    public void A_remembered_result_belongs_to_the_content_of_all_inputs()
    {
        using var folder = new TemporaryFolder();
        var file = Path.Combine(folder.Path, "generator.pt2");
        File.WriteAllText(file, "one");
        AddClass("cats");
        var first = CreateKey(_ => { });
        var tested = new NetworkTest(file, NetworkUse.Training).CreateKey();
        Assert.NotNull(first);
        Assert.Equal(first, CreateKey(trial => trial.Steps = 77));
        Assert.Equal(
            first,
            CreateKey(trial => trial.Model.Generator = UploadName.Join("generator.pt2", CheckCache.HashFile(file)!))
        );

        List<string?> keys =
        [
            first,
            tested,
            new NetworkTest(file, NetworkUse.Evaluation).CreateKey(),
            CreateKey(trial => trial.R1 = 1),
            CreateKey(trial => trial.Precision = "bf16"),
            CreateKey(trial => trial.Model.LatentDim = 3),
        ];
        AddClass("dogs");
        keys.Add(CreateKey(_ => { }));
        File.WriteAllText(file, "two");
        keys.AddRange(CreateKey(_ => { }), new NetworkTest(file, NetworkUse.Training).CreateKey());
        Assert.Distinct(keys.Append(null));

        string? CreateKey(Action<TrialSpec> change)
        {
            var trial = new TrialSpec
            {
                Model = new() { Generator = file },
                Dataset = new() { Name = "image-folder", Path = folder.Path },
            };
            change(trial);
            var sweep = SweepDefaults.Apply(new() { Name = "s", Trial = trial });
            return new NetworkComparison(sweep, Gpu: null, DataRoot: null) { Locate = _ => file }.CreateKey();
        }

        void AddClass(string name) =>
            File.WriteAllText(Path.Combine(Directory.CreateDirectory(folder.File(name)).FullName, "1.png"), "");
    }

    [Fact]
    public void A_damaged_result_is_not_believed()
    {
        var key = $"{Guid.NewGuid()}";
        CheckCache.Write(key, new NetworkVerdict(Error: null, [key]));
        Assert.Equal([key], CheckCache.Read<NetworkVerdict>(key)!.Warnings);

        var file = Directory.GetFiles(CacheFolder.Checks).Single(path => File.ReadAllText(path).Contains(key));
        File.WriteAllText(file, File.ReadAllText(file).Replace(key, "other"));
        Assert.Null(CheckCache.Read<NetworkVerdict>(key));
    }
}
