using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Loop;

/// <summary>Trials that start from the checkpoint of another trial.</summary>
public sealed class SourceCheckpointTests : IDisposable
{
    private static readonly TrainingConfig _config = TestTrials.Config(2) with
    {
        BatchSize = 2,
        Negatives = 2,
        Steps = 1,
    };

    private readonly TrainingFolder _parent = new() { IsMeasured = false };

    public void Dispose() => _parent.Dispose();

    [Theory]
    [InlineData("class_conditional")]
    [InlineData("paired")]
    [InlineData("unpaired")]
    [Trait("speed", "long")]
    public void With_the_same_settings_a_trial_gets_the_whole_state(string task)
    {
        var (config, data) = task switch
        {
            "paired" => (PairedTrials.Config(), PairedTrials.Waves),
            "unpaired" => (UnpairedTrials.Config(1, 1), UnpairedTrials.Waves),
            _ => (_config with { Optimizer = _config.Optimizer with { EmaDecay = 0.9 } }, (Dataset)TestTrials.Modes),
        };
        using var parent = new TrainingFolder { Data = data, IsMeasured = false };
        using var trained = parent.Replica(config with { Steps = 1 });
        Ranks.Run(1, communicator => TrainingLoop.Run(parent.Rank(trained, communicator), default));

        using var child = Start(parent.Written[^1], config with { Seed = 99 }, data, out _);
        Assert.Equal((1, trained.Sha256()), (child.Step, child.Sha256()));
    }

    [Fact]
    public void A_start_is_only_whole_if_nothing_is_new_or_unused()
    {
        _parent.Run(_config, workers: 1);
        Assert.True(IsWhole(_config with { Steps = 2 }));
        Assert.False(IsWhole(_config with { Steps = 2, Model = _config.Model with { LatentDim = 3 } }));

        bool IsWhole(TrainingConfig config)
        {
            var source = _parent.Written[^1];
            using var replica = new BuiltInReplica(config, TestTrials.Modes, ComputeDevice.Cpu);
            return replica.StartFrom(source.Path, SourceCheckpoint.OriginOf(source.Manifest)).IsWhole;
        }
    }

    [Fact]
    public void The_start_is_not_saved_again_and_any_number_of_workers_continues_it()
    {
        _parent.Run(_config, workers: 1);
        var longer = _config with { Steps = 2, CheckpointEvery = 1 };
        using TrainingFolder whole = new(),
            child = new();
        whole.Run(longer, workers: 1);
        Ranks.Run(2, communicator =>
        {
            using var replica = Start(_parent.Written[^1], longer, TestTrials.Modes, out _);
            return TrainingLoop.Run(child.Rank(replica, communicator), default);
        });
        Assert.Equal((2, whole.StateHash), (Assert.Single(child.Written).Manifest.Step, child.StateHash));
    }

    [Theory]
    [InlineData(2, -1, 0)]
    [InlineData(1, 0, -1, 3)]
    [InlineData(-1, 0, 1, 2, 3)]
    public void Classes_keep_their_rows_by_name(params int[] oldClasses)
    {
        _parent.Run(_config, workers: 1);
        string[] names = [.. oldClasses.Select(old => old < 0 ? "stars" : TestTrials.Modes.ClassNames[old])];
        var data = LabelledImages.WithoutImages(names, 1, 32);
        using var fresh = new BuiltInReplica(_config, data, ComputeDevice.Cpu);
        using var child = Start(_parent.Written[^1], _config, data, out var taken);
        var old = Index(_parent.Checkpoints.Load(_parent.Written[^1].Name, TrainingFolder.TrialHash));
        var initial = Read(fresh);
        var started = Read(child);

        foreach (var (name, tensor) in started)
        {
            var (axis, shared) = name.Split('.') switch
            {
                ["generator", "layer1", "weight", ..] => (0, _config.Model.LatentDim),
                ["discriminator", "layer1", "weight", ..] => (1, _config.Model.Channels),
                _ => (-1, 0),
            };
            if (axis < 0)
            {
                Assert.Equal(old[name].Values.ToArray(), tensor.Values.ToArray());
                continue;
            }

            foreach (var (row, oldClass) in Enumerable.Range(-shared, shared).Concat(oldClasses).Index())
            {
                // A tensor with a new class gets a new optimizer.
                var hasNewMoments = oldClasses.Contains(-1) && name.Contains(".exp_avg", StringComparison.Ordinal);
                var isNew = hasNewMoments || (row >= shared && oldClass < 0);
                var expected = isNew ? Row(initial[name], axis, row) : Row(old[name], axis, shared + oldClass);
                Assert.Equal(expected, Row(tensor, axis, row));
            }
        }

        Assert.Mentions(taken, "discriminator.layer1.weight", "rows", "stars");
    }

    [Fact]
    public void Tensors_that_the_source_lacks_start_anew_and_other_networks_are_refused()
    {
        _parent.Run(_config with { EncoderHead = EncoderHead.None }, workers: 1);
        var source = _parent.Written[^1];
        var config = _config with { Optimizer = _config.Optimizer with { EmaDecay = 0.9 } };
        using var fresh = new BuiltInReplica(config, TestTrials.Modes, ComputeDevice.Cpu);
        using var child = Start(source, config, TestTrials.Modes, out var taken);
        const string Head = "discriminator.encoder_head.weight";
        var started = Read(child);
        Assert.Mentions(taken, "test/0", "new: discriminator.encoder_head");
        Assert.Equal(Read(fresh)[Head].Values.ToArray(), started[Head].Values.ToArray());
        Assert.Equal(
            started["generator.layer2.weight"].Values.ToArray(),
            started["generator.layer2.weight.average"].Values.ToArray()
        );

        var wider = _config with { Model = _config.Model with { Width = 8 } };
        var misfit = new BuiltInSource(
            source.Path,
            SourceCheckpoint.OriginOf(source.Manifest),
            wider,
            TestTrials.Modes
        );
        Assert.Mentions(Assert.Throws<TrainingConfigException>(misfit.Describe).Message, "start_from", "model.width");
        Assert.Throws<CheckpointException>(() => new BuiltInSource(source.Path, "1-other", config, TestTrials.Modes));
    }

    /// <summary>A new Adam moves each element by the rate, whatever its gradient. After 3,000 updates, it would move it 16 times as far.</summary>
    [Fact]
    public void A_new_layer_of_an_old_network_gets_the_first_update_and_the_average_of_a_new_training()
    {
        const string New = "generator.layer2.weight",
            Old = "generator.layer3.weight";
        var schedule = LearningRateSchedule.Constant with { Warmup = 10 };
        var optimizer = _config.Optimizer with { Schedule = schedule, EmaDecay = 0.999, Epsilon = 1e-20 };
        var config = _config with { Optimizer = optimizer };
        _parent.Run(config, workers: 1);
        var state = _parent.Checkpoints.Load(_parent.Written[^1].Name, TrainingFolder.TrialHash);
        var timeline = _parent.Written[^1].Manifest.Timeline!;
        Assert.All(timeline.AdamCounts.Values, count => Assert.Equal(1, count));
        var source = _parent.Checkpoints.Write(
            new TrainingSnapshot(3000, [.. state.Weights.Where(one => one.Name != New)], state.Moments),
            new CheckpointFacts(
                "a/0",
                "",
                1,
                "",
                new Dictionary<string, double>(),
                ClassNames: TestTrials.Modes.ClassNames
            )
            {
                Timeline = timeline with { AdamCounts = timeline.AdamCounts.ToDictionary(one => one.Key, _ => 2990L) },
            }
        );

        using var folder = new TrainingFolder();
        using var child = Start(source, config with { Steps = 3001 }, TestTrials.Modes, out _);
        var before = Read(child);
        Ranks.Run(1, communicator => TrainingLoop.Run(folder.Rank(child, communicator), default));
        var after = Read(child);
        Assert.Equal(0.1, Move(New) / optimizer.LearningRate, 0.002);
        Assert.Equal(9.0 / 11, Move($"{New}.average") / Move(New), 0.02);
        Assert.InRange(Move(Old) / optimizer.LearningRate, 1, 32);
        var counts = folder.Written[^1].Manifest.Timeline!.AdamCounts;
        Assert.Equal((1, 2991), (counts[New], counts[Old]));

        // A replica that loads this checkpoint goes on like the one that has written it.
        using var loaded = new BuiltInReplica(config with { Steps = 3002 }, TestTrials.Modes, ComputeDevice.Cpu);
        loaded.Load(folder.Checkpoints, folder.Written[^1].Name, TrainingFolder.TrialHash);
        using var whole = Start(source, config with { Steps = 3002 }, TestTrials.Modes, out _);
        foreach (var replica in new[] { loaded, whole })
        {
            using var own = new TrainingFolder { IsMeasured = false };
            Ranks.Run(1, communicator => TrainingLoop.Run(own.Rank(replica, communicator), default));
        }

        Assert.Equal(whole.Sha256(), loaded.Sha256());

        double Move(string name) =>
            after[name].Values.ToArray().Zip(before[name].Values.ToArray(), (x, y) => Math.Abs(x - y)).Average();
    }

    [Fact]
    public void Classes_keep_their_vectors_in_a_projection_discriminator()
    {
        const string Vectors = "discriminator.classes.weight";
        const string First = "discriminator.layer1.weight";
        var config = _config with { Model = _config.Model with { Architecture = NetworkArchitecture.Projection } };
        _parent.Run(config, workers: 1);
        var data = LabelledImages.WithoutImages(["stars", TestTrials.Modes.ClassNames[3]], 1, 32);
        using var child = Start(_parent.Written[^1], config, data, out _);
        var old = Index(_parent.Checkpoints.Load(_parent.Written[^1].Name, TrainingFolder.TrialHash));
        Assert.Equal(Row(old[Vectors], 0, 3), Row(Read(child)[Vectors], 0, 1));
        Assert.Equal(old[First].Values.ToArray(), Read(child)[First].Values.ToArray());
    }

    [Fact]
    public void A_tensor_whose_rows_only_happen_to_be_as_many_starts_anew()
    {
        _parent.Run(_config, workers: 1);
        var data = LabelledImages.WithoutImages([.. TestTrials.Modes.ClassNames, "stars"], 1, 32);
        var config = _config with { Model = _config.Model with { LatentDim = _config.Model.LatentDim - 1 } };
        using var fresh = new BuiltInReplica(config, data, ComputeDevice.Cpu);
        using var child = Start(_parent.Written[^1], config, data, out var taken);
        const string First = "generator.layer1.weight";
        Assert.Equal(Read(fresh)[First].Values.ToArray(), Read(child)[First].Values.ToArray());
        Assert.Mentions(taken, "new:", First);
    }

    [Fact]
    public void Another_range_and_a_network_without_any_layer_of_the_source_are_named()
    {
        _parent.Run(_config, workers: 1);
        var state = _parent.Checkpoints.Load(_parent.Written[^1].Name, TrainingFolder.TrialHash);
        var source = _parent.Checkpoints.Write(
            new TrainingSnapshot(3, [.. state.Weights.Where(one => one.Name.StartsWith('d'))], []),
            new CheckpointFacts(
                "a/0",
                "",
                1,
                "",
                new Dictionary<string, double>(),
                ClassNames: TestTrials.Modes.ClassNames
            )
            {
                Preparation = new(32, false, new PixelFormat(1, ["100", "200"])),
            }
        );
        using var child = Start(source, _config, TestTrials.Modes, out var taken);
        Assert.Mentions(taken, "100", "200", "ordinary", "new: generator");
    }

    [Fact]
    public void The_origin_depends_on_the_names_of_the_classes_but_not_on_the_trial()
    {
        _parent.Run(_config, workers: 1);
        var manifest = _parent.Written[^1].Manifest;
        var origin = SourceCheckpoint.OriginOf(manifest);
        Assert.Equal(origin, SourceCheckpoint.OriginOf(manifest with { TrialId = "other/3", Epoch = 7 }));
        Assert.NotEqual(
            origin,
            SourceCheckpoint.OriginOf(manifest with { ClassNames = [.. manifest.ClassNames!.Reverse()] })
        );
    }

    private static BuiltInReplica Start(WrittenCheckpoint source, TrainingConfig config, Dataset data, out string taken)
    {
        var replica = new BuiltInReplica(config, data, ComputeDevice.Cpu);
        taken = replica.StartFrom(source.Path, SourceCheckpoint.OriginOf(source.Manifest)).Description;
        return replica;
    }

    private static Dictionary<string, TensorRecord> Read(BuiltInReplica replica)
    {
        using var copy = new StateCopy(replica.EnsureState());
        copy.CopyFrom(replica.EnsureState());
        return Index(copy.ToSnapshot());
    }

    private static Dictionary<string, TensorRecord> Index(TrainingSnapshot snapshot) =>
        snapshot.Weights.Concat(snapshot.Moments).ToDictionary(tensor => tensor.Name);

    /// <summary>Lets libtorch select a row, so that the test shares no arithmetic with the code.</summary>
    private static float[] Row(TensorRecord record, int axis, int row)
    {
        using var scope = TorchSharp.torch.NewDisposeScope();
        var tensor = ComputeDevice.Cpu.From(record.Values.Span, [.. record.Shape]);
        return [.. tensor.select(axis, row).contiguous().data<float>()];
    }
}
