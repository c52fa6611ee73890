using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Engine.Checkpoints;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Data.Folders;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan;

/// <summary>Tests that exported PyTorch models generate the same images in Python as the trained model.</summary>
[Trait("speed", "slow")]
public sealed class PyTorchExportTests
{
    [Theory]
    [InlineData(Norm.Batch)]
    [InlineData(Norm.Instance)]
    [InlineData(Norm.None)]
    public void PyTorch_makes_the_same_images_from_classes(Norm norm)
    {
        TestPython.Require("torch");
        using var folder = new TrainingFolder { IsMeasured = false };
        var config = TestTrials.Config(norm: norm) with { Steps = 3, CheckpointEvery = 3 };
        folder.Run(config, workers: 1);
        using var export = new TemporaryFolder();
        var snapshot = folder.Checkpoints.Load(folder.Written[^1].Path, TrainingFolder.TrialHash);
        PyTorchExport.Write(config, snapshot, export);
        using var model = new TrainedModel(
            config,
            TestTrials.Modes,
            snapshot,
            folder.Written[^1].Path,
            ComputeDevice.Cpu
        );
        var generator = new ImageGenerator(model, seed: 5);
        var latents = generator.RandomLatents(2, 16);
        Write(export.File("latents.bin"), latents);
        TestPython.Run(
            export,
            $$"""
            import sys; sys.path.insert(0, "."); import torch, generator
            latents = torch.frombuffer(bytearray(open("latents.bin", "rb").read()), dtype=torch.float32).reshape(16, {{generator.LatentDim}})
            with torch.no_grad():
                images = generator.load(".")(latents, torch.full((16,), 2))
            values = images.flatten().tolist()
            import struct; open("images.bin", "wb").write(struct.pack(f"{len(values)}f", *values))
            """
        );
        AssertAlike(generator.Generate(2, latents), export.File("images.bin"));
    }

    [Fact]
    public void PyTorch_makes_the_same_images_from_images()
    {
        TestPython.Require("torch");
        using var replica = new BuiltInReplica(PairedTrials.Config(), PairedTrials.Waves, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        using var export = new TemporaryFolder();
        PyTorchExport.Write(replica.Config, copy.ToSnapshot(), export);
        using var model = new TrainedModel(
            replica.Config,
            PairedTrials.Waves,
            copy.ToSnapshot(),
            "here",
            ComputeDevice.Cpu
        );
        var generator = new ImageGenerator(model, seed: 5);
        var latents = generator.RandomLatents(3, 16);
        Write(export.File("latents.bin"), latents);
        Write(export.File("input.bin"), generator.ConditionImage(3)!);
        TestPython.Run(
            export,
            """
            import sys; sys.path.insert(0, "."); import torch, generator
            read = lambda name, *shape: torch.frombuffer(bytearray(open(name, "rb").read()), dtype=torch.float32).reshape(shape)
            with torch.no_grad():
                images = generator.load(".")(read("input.bin", 1, 1, 32, 32).expand(16, -1, -1, -1), read("latents.bin", 16, 4))
            values = images.flatten().tolist()
            import struct; open("images.bin", "wb").write(struct.pack(f"{len(values)}f", *values))
            """
        );
        AssertAlike(generator.Generate(3, latents), export.File("images.bin"));
    }

    public static TheoryData<string> Tasks => ["two classes", "colour pairs", "two domains"];

    [Theory]
    [MemberData(nameof(Tasks))]
    public void The_code_of_the_model_card_runs_as_it_stands(string task)
    {
        TestPython.Require("torch");
        using var tree = new ImageTree();
        var (config, dataset) = task switch
        {
            "two classes" => (
                TestTrials.Config() with
                {
                    Model = TestTrials.Config().Model with { Channels = 3 },
                },
                Photos(tree)
            ),
            "colour pairs" => (
                PairedTrials.Config() with
                {
                    Model = PairedTrials.Config().Model with { Channels = 3 },
                },
                (Dataset)new WavePairs(3, 3)
            ),
            _ => (UnpairedTrials.Config(), UnpairedTrials.Waves),
        };
        using var replica = new BuiltInReplica(config, dataset, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        using var export = new TemporaryFolder();
        PyTorchExport.Write(config, copy.ToSnapshot(), export, (dataset as LabelledImages)?.ClassNames);
        var card = File.ReadAllText(export.File("README.md"));
        TestPython.Run(
            export,
            card.Split("```python")[1].Split("```")[0]
                + $"\nassert images.shape == (4, {config.Model.Channels}, 32, 32), images.shape\n"
        );
    }

    [Fact]
    public void Class_names_are_in_the_model_and_in_its_card()
    {
        using var tree = new ImageTree();
        var photos = Photos(tree);
        var config = TestTrials.Config() with { Model = TestTrials.Config().Model with { Channels = 3 } };
        using var replica = new BuiltInReplica(config, photos, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        using var export = new TemporaryFolder();
        PyTorchExport.Write(config, copy.ToSnapshot(), export, photos.ClassNames);
        var model = JsonElement.Parse(File.ReadAllText(export.File("model.json")));
        Assert.Equal(
            ["cat", "dog"],
            model.GetProperty("class_names").EnumerateArray().Select(name => name.GetString())
        );
        Assert.Mentions(File.ReadAllText(export.File("README.md")), "0", "cat, dog");
    }

    [Theory]
    [InlineData(8, "N(0, 1)", "torch.randn(4, 8)")]
    [InlineData(0, "no latents", "torch.empty(4, 0)")]
    public void The_model_card_asks_for_latents_only_if_there_are_some(int latents, string text, string code)
    {
        var card = ModelCard.Create(new ExportedModel("paired", 5, "instance", [32, 32], 1, 1, latents, null, null));
        Assert.Contains(text, card, StringComparison.Ordinal);
        Assert.Contains(code, card, StringComparison.Ordinal);
        Assert.Equal(latents > 0, card.Contains("randn", StringComparison.Ordinal));
    }

    private static LabelledImages Photos(ImageTree tree)
    {
        for (var i = 0; i < 4; i++)
        {
            tree.Add($"train/cat/{i}.png", i, 32, 32).Add($"train/dog/{i}.png", 10 + i, 32, 32);
        }

        return (LabelledImages)DatasetCatalog.Open(tree.Request(DatasetKind.LabelledImages, 32));
    }

    [Fact]
    public void Names_are_those_of_a_module_that_holds_convolution_and_norm()
    {
        TensorRecord Record(string name) => new(name, [1], new float[1]);
        var networks = PyTorchExport.StateDicts([
            Record("generator.layer1.weight"),
            Record("generator.layer1.norm.weight"),
            Record("generator.layer1.norm.running_mean"),
            Record("generator.layer2.weight"),
            Record("encoder.down1.weight"),
        ]);
        Assert.Equal(
            ["layer1.conv.weight", "layer1.norm.weight", "layer1.norm.running_mean", "layer2.conv.weight"],
            networks["generator"].Select(tensor => tensor.Name)
        );
        Assert.Equal("down1.weight", Assert.Single(networks["encoder"]).Name);
    }

    private static void AssertAlike(float[] expected, string file)
    {
        var found = MemoryMarshal.Cast<byte, float>(File.ReadAllBytes(file)).ToArray();
        Assert.Equal(expected.Length, found.Length);
        Assert.Contains(expected, value => Math.Abs(value) > 1e-3);
        Assert.True(expected.Zip(found, (one, other) => Math.Abs(one - other)).Max() <= 1e-5);
    }

    private static void Write(string path, float[] values) =>
        File.WriteAllBytes(path, MemoryMarshal.AsBytes(values.AsSpan()).ToArray());
}
