using DivCo.Training.Config;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Tests.Tasks.Exported;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Tests that an exported network either trains on a GPU, or is refused before its trial starts.</summary>
public sealed class ExportedLayersTests : NullGpuTest
{
    private static readonly string _mixed = ExportedNetworks.PathOf("layer-mixed.pt2");

    [Theory]
    [InlineData(Precision.Float32, 0)]
    [InlineData(Precision.Bf16, 0)]
    [InlineData(Precision.Bf16, 1)]
    public void Attention_recurrent_layers_and_mixed_types_train(Precision precision, double r1)
    {
        ExpectsProblems = r1 == 0; // the null GPU has no values for fused attention
        var config = LayerTrials.Config(_mixed, precision, r1);
        Assert.Empty(TrialNetworkCheck.Run(config, dataRoot: null, Gpu(1)));
        Assert.Contains("loss_d", Train(config, Gpu(1)));
    }

    [Fact]
    public void With_R1_they_have_the_losses_of_a_CPU()
    {
        var config = LayerTrials.Config(_mixed, Precision.Float32, r1: 1);
        var expected = Train(config, ComputeDevice.Cpu);
        var actual = Train(config, Gpu(1));
        Assert.All((string[])["loss_d", "loss_g", "loss_r1"], loss =>
            Assert.Equal(1, actual[loss] / expected[loss], 1e-3)
        );
    }

    [Fact]
    public void A_layer_that_fails_only_on_a_GPU_is_refused_there()
    {
        ExpectsProblems = true;
        var config = LayerTrials.Config(ExportedNetworks.PathOf("layer-write_through_view.pt2"), Precision.Float32, 0);
        Assert.Empty(TrialNetworkCheck.Run(config, dataRoot: null));
        var refusal = Assert.Throws<TrainingConfigException>(() =>
            TrialNetworkCheck.Run(config, dataRoot: null, Gpu(1))
        );
        Assert.Mentions(refusal.Message, "layer (Call)", "layers.py", "cuda:1", "view size", "--devices cpu");
    }

    [Fact]
    [Trait("speed", "long")]
    public void Every_kind_of_layer_trains_unless_the_check_refuses_it()
    {
        Python.Require("torch");
        ExpectsProblems = true;
        using var folder = new TemporaryFolder();
        Python.Run(folder.Path, File.ReadAllText(ExportedNetworks.PathOf("layers.py")));
        var files = new DirectoryInfo(folder)
            .GetFiles("*.pt2")
            .OrderBy(file => file.Name, StringComparer.Ordinal)
            .ToList();
        Assert.True(files.Count >= 70);
        Assert.Equal(
            ["layer-cdist.pt2 r1", "layer-manhattan.pt2 r1", "layer-write_through_view.pt2 float32"],
            files.SelectMany(FindRefusalsOnNewThread).ToList()
        );
        Assert.All(Log.Problems, problem => Assert.Equal("no_values", problem.Kind));
    }

    /// <summary>A thread that has run without values never computes them again, so the next network needs another one.</summary>
    private static List<string> FindRefusalsOnNewThread(FileInfo file) =>
        Task
            .Factory.StartNew(
                () => FindRefusals(file).ToList(),
                CancellationToken.None,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            )
            .GetAwaiter()
            .GetResult();

    /// <summary>Returns the settings with which a network is refused, and trains it with the others.</summary>
    private static IEnumerable<string> FindRefusals(FileInfo file)
    {
        _ = NetworkCheck.Run(file.FullName);

        // The null GPU can't compute tensors without memory. Earlier layers have made DivCo's constants by then.
        Set("values", file.Name == "layer-lp_pool.pt2" ? "none" : "all");
        (string, Precision, double)[] settings =
        [
            ("float32", Precision.Float32, 0),
            ("bf16", Precision.Bf16, 0),
            ("r1", Precision.Float32, 1),
        ];
        foreach (var (name, precision, r1) in settings)
        {
            var config = LayerTrials.Config(file.FullName, precision, r1);
            var refusal = Record.Exception(() => TrialNetworkCheck.Run(config, dataRoot: null, Gpu(1)));
            var failure = Record.Exception(() => Train(config, Gpu(1)));
            if ((refusal ?? failure) is { } error)
            {
                TestContext.Current.TestOutputHelper!.WriteLine($"{file.Name} {name}: {TorchError.Describe(error)}");
                var isExplained =
                    refusal is TrainingConfigException
                    && refusal.Message.Contains("its layer layer", StringComparison.Ordinal);
                yield return isExplained && failure is not null
                    ? $"{file.Name} {name}"
                    : $"{file.Name} {name}: the check is wrong";
            }
        }
    }

    private static IReadOnlyDictionary<string, double> Train(TrainingConfig config, ComputeDevice device)
    {
        using var folder = new TrainingFolder { DeviceOf = _ => device };
        folder.Run(config, workers: 1);
        return folder.Reports[^1].Metrics;
    }
}
