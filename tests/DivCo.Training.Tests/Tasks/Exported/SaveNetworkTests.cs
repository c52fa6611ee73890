using System.Text.Json;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests that a network either trains as in PyTorch, or <c>save_network</c> says why not. The layers are in <c>Networks/parity.py</c>.</summary>
[Trait("speed", "long")]
public sealed class SaveNetworkTests(SaveNetworkTests.SavedLayers layers) : IClassFixture<SaveNetworkTests.SavedLayers>
{
    [Theory]
    [InlineData("straight_through")]
    [InlineData("reversal")]
    [InlineData("round_in_place")]
    [InlineData("round_part_in_place")]
    [InlineData("no_grad")]
    [InlineData("average")]
    [InlineData("float_counter")]
    [InlineData("cache")]
    [InlineData("frozen")]
    [InlineData("forward_hook")]
    [InlineData("checkpoint")]
    [InlineData("batch_norm")]
    [InlineData("spectral_norm")]
    [InlineData("old_spectral_norm")]
    [InlineData("old_weight_norm")]
    [InlineData("true_derivative")]
    public void The_trainer_has_the_images_gradients_and_buffers_of_PyTorch(string layer)
    {
        var expected = layers.Read(layer).Results;
        TorchRuntime.Initialise();
        using var scope = NewDisposeScope();
        var network = ExportedNetworks.Open(File.OpenRead(layers.FileOf(layer)));
        using var parameters = InitialWeights.Create(network.Parameters, 0, ComputeDevice.Cpu);
        using var buffers =
            network.Buffers.Length == 0 ? null : InitialWeights.Create(network.Buffers, 0, ComputeDevice.Cpu);
        using var changes = buffers is null ? null : new FlatTensors(buffers.Layout, ComputeDevice.Cpu);
        var latents = tensor(Enumerable.Range(0, 40).Select(i => (float)i).ToArray())
            .sin()
            .view(4, 10)
            .requires_grad_();
        var images = network.Call(parameters.Leaves, new CallBuffers(buffers, changes), latents, eye(4))[0];
        autograd.backward((images * images).sum());

        Assert.All(expected, result =>
        {
            var name = $"generator.{result.Key}";
            var found = result.Key switch
            {
                "images" => images.detach(),
                "latents" => latents.grad,
                _ when parameters.Leaves.TryGetValue(name, out var weight) => weight.grad,
                _ => Layers.Add(buffers!.Constants[name], changes!.Constants[name]),
            };
            Assert.NotNull(found);
            var tolerance = 1e-4f * (1 + result.Value.Max(MathF.Abs));
            Assert.Equal(result.Value, ComputeDevice.Read<float>(found), (first, second) =>
                MathF.Abs(first - second) <= tolerance
            );
        });
    }

    /// <summary>The layers are written as the error message advises, or round in a no_grad block.</summary>
    [Theory]
    [InlineData("straight_through")]
    [InlineData("reversal")]
    [InlineData("round_in_place")]
    public void A_trial_trains_the_layers_before_an_estimator(string layer)
    {
        const string First = "generator.net.0.weight";
        var config = TestTrials.Config();
        config = config with
        {
            Model = config.Model with { Generator = layers.FileOf(layer) },
            Optimizer = config.Optimizer with { WeightDecay = 0 },
            Steps = 2,
        };
        using var folder = new TrainingFolder();
        folder.Run(config, workers: 2);
        Assert.NotEqual(Weights(checkpoint: null), Weights(folder.Written[^1].Name));

        float[] Weights(string? checkpoint)
        {
            using var replica = folder.Replica(config, checkpoint);
            var weights = replica.State.Weights.First(one => one.Tensors.Constants.ContainsKey(First)).Tensors;
            return ComputeDevice.Read<float>(weights.Constants[First]);
        }
    }

    [Theory]
    [InlineData("own_rounding", "net.1 (Layer)", "Round", "f(x).detach() + (x - x.detach())")]
    [InlineData("own_reversal", "net.1 (Layer)", "Reverse", "x.detach() + factor * (x - x.detach())")]
    [InlineData("own_clamp", "net.1 (Layer)", "Clamp")]
    [InlineData("behind_a_gate", "net.1.branch (Layer)", "Sign")]
    [InlineData("clipping_hook", "net.1 (Layer)", "hook")]
    [InlineData("weight_hook", "net.1 (Linear)", "self.weight", "hook")]
    [InlineData("backward_hook", "net.1 (Linear)", "hook")]
    [InlineData("reentrant_checkpoint", "net.1 (Layer)", "torch.utils.checkpoint")]
    [InlineData("inference_mode", "net.1 (Layer)", "torch.inference_mode", "torch.no_grad")]
    [InlineData("inference_weights", "Generator", "created in torch.inference_mode")]
    [InlineData("half", "Generator", ".half()", "precision: bf16")]
    [InlineData("data", "net.1 (Layer)", ".data", "run.py", "detach()")]
    [InlineData("assigned_data", "net.1 (Layer)", ".data", "copy_()")]
    [InlineData("assigned_average", "net.1 (Layer)", "self.mean", "copy_()")]
    [InlineData("counter", "net.1 (Layer)", "self.calls", "register_buffer")]
    [InlineData("integer_counter", "net.1 (Layer)", "self.calls", "float32")]
    [InlineData("plain_counter", "net.1 (Layer)", "register_buffer")]
    [InlineData("first_call", "net.1 (Layer)", "call 2")]
    [InlineData("python_chance", "net.1 (Layer)", "random")]
    [InlineData("numpy_chance", "net.1 (Layer)", "random")]
    [InlineData("own_generator", "net.1 (Layer)", "random")]
    public void A_layer_that_would_train_differently_is_named_and_no_file_is_written(
        string layer,
        params string[] values
    )
    {
        Assert.Mentions(layers.Read(layer).Error, values);
        Assert.False(File.Exists(layers.FileOf(layer)));
    }

    [Fact]
    public void Only_code_that_is_not_saved_gets_a_warning()
    {
        Assert.Equal(
            ["training_flag", "true_derivative", "watching_hook"],
            layers.Names.Where(layer => layers.Read(layer).Warnings != "")
        );
        Assert.Mentions(layers.Read("true_derivative").Warnings, "Swish");
        Assert.All((string[])["dropout", "transformer", "norm_in_no_grad"], layer =>
            Assert.Empty(layers.Read(layer).Error)
        );
    }

    [Fact]
    public void The_module_and_the_random_state_stay_as_they_were() =>
        Assert.All(layers.Names, layer => Assert.Empty(layers.Read(layer).Changed));

    [Fact]
    public void A_network_that_changes_its_input_is_not_blamed_for_randomness()
    {
        Python.Require("torch");
        using var folder = new TemporaryFolder();
        Python.Run(
            folder,
            """
            import torch
            from divco.networks import save_network

            class Encoder(torch.nn.Conv2d):
                def forward(self, images):
                    images += 1
                    return super().forward(images)

            save_network(Encoder(1, 2, 3), (torch.zeros(2, 1, 8, 8),), "encoder.pt2")
            """
        );
        var error = Assert.Throws<ExportedNetworkException>(() => NetworkCheck.Run(folder.File("encoder.pt2")));
        Assert.Mentions(error.Message, "in place");
    }

    [Fact]
    public void A_lazy_layer_is_refused_unharmed_and_saved_after_its_first_call()
    {
        Python.Require("torch");
        using var folder = new TemporaryFolder();
        Python.Run(
            folder,
            """
            import torch, unittest
            from divco.networks import save_network

            network = torch.nn.Sequential(torch.nn.LazyLinear(4))
            latents = torch.zeros(2, 3)
            with unittest.TestCase().assertRaisesRegex(ValueError, "layer 0 .LazyLinear."):
                save_network(network, (latents,), "lazy.pt2")
            with torch.inference_mode():
                network(latents)
            save_network(network, (latents,), "lazy.pt2")
            """
        );
        Assert.Null(NetworkCheck.Run(folder.File("lazy.pt2")));
    }

    public sealed record Report(string Error, string Warnings, string[] Changed, Dictionary<string, float[]> Results);

    /// <summary>The files that <c>parity.py</c> writes. Python runs once, for the first test.</summary>
    public sealed class SavedLayers : IDisposable
    {
        private readonly TemporaryFolder _folder = new();
        private readonly Lazy<string[]> _names;

        public SavedLayers() =>
            _names = new(() =>
            {
                Python.Require("torch", "numpy");
                Python.Run(_folder, File.ReadAllText(ExportedNetworks.PathOf("parity.py")));
                var reports = Directory.GetFiles(_folder, "*.json");
                return
                [
                    .. reports.Select(file => Path.GetFileNameWithoutExtension(file)).Order(StringComparer.Ordinal),
                ];
            });

        public IReadOnlyList<string> Names => _names.Value;

        public string FileOf(string layer)
        {
            Assert.Contains(layer, Names);
            return Path.Combine(_folder, $"{layer}.pt2");
        }

        public Report Read(string layer) =>
            JsonSerializer.Deserialize<Report>(
                File.ReadAllText(Path.ChangeExtension(FileOf(layer), ".json")),
                JsonSerializerOptions.Web
            )!;

        public void Dispose() => _folder.Dispose();
    }
}
