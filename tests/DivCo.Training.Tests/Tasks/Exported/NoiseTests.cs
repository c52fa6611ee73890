using System.Text.Json;
using DivCo.Training.Config;
using DivCo.Training.Tasks;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests of generators with noise and a linear output. They are in <c>Networks/noise.py</c>.</summary>
[Trait("speed", "long")]
public sealed class NoiseTests(NoiseTests.SavedNetworks networks) : IClassFixture<NoiseTests.SavedNetworks>
{
    private const int Rows = 8,
        Pixels = 32 * 32;

    public static TheoryData<string> Noises =>
        [
            "randn",
            "randn_like",
            "normal_in_place",
            "normal",
            "reparametrised",
            "log_normal",
            "rand",
            "uniform",
            "randint",
            "bernoulli",
            "bernoulli_in_place",
            "gumbel",
            "no_grad",
            "shared",
        ];

    [Theory]
    [MemberData(nameof(Noises))]
    public void Noise_has_the_distribution_of_PyTorch_in_training_and_in_evaluation(string name)
    {
        var file = networks.FileOf($"{name}.pt2");
        var expected = File.ReadAllText(networks.FileOf($"{name}.json"));
        var moments = JsonSerializer.Deserialize<double[]>(expected)!;
        Assert.Null(NetworkCheck.Run(file));

        using var scope = NewDisposeScope();
        var network = new ExportedGenerator(file, TestTrials.Config().Model, [4], ComputeDevice.Cpu).Network;
        using var parameters = InitialWeights.Create(network.Parameters, 0, ComputeDevice.Cpu);
        SampleRow[] rows = [.. Enumerable.Range(0, Rows).Select(sample => new SampleRow(sample, 0))];
        var addresses = RandomLayer.CreateAddresses(StreamPurpose.GeneratorDropout, time: 0, rows);
        var draw = Assert.Single(RandomLayer.Draw(network.RandomLayers, ComputeDevice.Cpu, seed: 1, addresses));
        foreach (
            var masks in (Tensor[]?[])
                [
                    [draw],
                    null,
                ]
        )
        {
            var images = Generate(masks);
            Assert.Equal(images, Generate(masks));
            Assert.Equal(
                name == "shared" ? 1 : Rows,
                images.Chunk(Pixels).DistinctBy(image => string.Join(' ', image)).Count()
            );

            // Four standard errors
            var mean = images.Average();
            var error = 4 * moments[1] / Math.Sqrt(name == "shared" ? Pixels : images.Length);
            Assert.Equal(moments[0], mean, error);
            Assert.Equal(moments[1], Math.Sqrt(images.Average(value => Math.Pow(value - mean, 2))), error);
        }

        float[] Generate(Tensor[]? masks) =>
            ComputeDevice.Read<float>(
                network.Call(parameters.Constants, new(null, null, masks, eye(Rows, 10)), eye(Rows, 10), eye(Rows, 4))[
                    0
                ]
            );
    }

    [Fact]
    public void A_linear_output_gets_a_warning_and_a_latent_always_gives_the_same_clamped_image()
    {
        var config = Config(generator: "randn.pt2");
        Assert.Mentions(Assert.Single(TrialNetworkCheck.Run(config, dataRoot: null)), "trial.model.generator", "tanh");

        using var scope = NewDisposeScope();
        using var task = TaskCatalog.Create(config, TestTrials.Modes, ComputeDevice.Cpu);
        var images = ComputeDevice.Read<float>(task.Generate(task.State, 0, eye(3, 10)));
        Assert.Equal((-1f, 1f), (images.Min(), images.Max()));
        Assert.Equal(
            images[Pixels..],
            ComputeDevice.Read<float>(task.Generate(task.State, 0, eye(3, 10).narrow(0, 1, 2)))
        );
    }

    /// <summary>Exports a generator with noise and a modulated convolution into a folder, and returns its trial.</summary>
    internal static TrainingConfig ExportModulated(string folder)
    {
        Python.Require("torch");
        Python.Run(folder, File.ReadAllText(ExportedNetworks.PathOf("modulated.py")));
        var config = TestTrials.Config(1, 1);
        return config with { Model = config.Model with { Generator = Path.Combine(folder, "generator.pt2") } };
    }

    private TrainingConfig Config(string generator)
    {
        var config = TestTrials.Config(2, 1);
        return config with
        {
            Dataset = new() { Name = "modes", Flip = false },
            Model = config.Model with { Generator = networks.FileOf(generator) },
        };
    }

    /// <summary>The files that <c>noise.py</c> writes. Python runs once, for the first test.</summary>
    public sealed class SavedNetworks : IDisposable
    {
        private readonly TemporaryFolder _folder = new();
        private readonly Lazy<string> _filled;

        public SavedNetworks() =>
            _filled = new(() =>
            {
                Python.Require("torch");
                Python.Run(_folder, File.ReadAllText(ExportedNetworks.PathOf("noise.py")));
                return _folder.Path;
            });

        public string FileOf(string name) => Path.Combine(_filled.Value, name);

        public void Dispose() => _folder.Dispose();
    }
}
