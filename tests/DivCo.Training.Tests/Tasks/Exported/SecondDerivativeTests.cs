using DivCo.Training.Config;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Tests of the operators that replace those without a second derivative.</summary>
public sealed class SecondDerivativeTests
{
    /// <summary>Three sequences of five steps go through two layers with six hidden units.</summary>
    [Theory]
    [InlineData("lstm", true, false, true, 0)]
    [InlineData("lstm", false, true, false, 0)]
    [InlineData("lstm", true, true, true, 4)]
    [InlineData("gru", true, true, true, 0)]
    [InlineData("gru", false, false, false, 0)]
    public void A_recurrent_layer_computes_what_libtorch_computes(
        string name,
        bool hasBiases,
        bool isBidirectional,
        bool isBatchFirst,
        int projected
    )
    {
        TorchRuntime.Initialise();
        using var scope = NewDisposeScope();
        var directions = isBidirectional ? 2 : 1;
        var gates = name == "lstm" ? 24 : 18;
        var output = projected > 0 ? projected : 6;
        List<string> weights = [];
        for (var n = 0; n < 2 * directions; n++)
        {
            weights.AddRange([$"{gates}, {(n < directions ? 7 : directions * output)}", $"{gates}, {output}"]);
            weights.AddRange(hasBiases ? [$"{gates}", $"{gates}"] : []);
            weights.AddRange(projected > 0 ? [$"{projected}, 6"] : []);
        }

        var hidden = $"wave([{2 * directions}, 3, {output}], 50)";
        var arguments =
            $"wave([{(isBatchFirst ? "3, 5" : "5, 3")}, 7], 40), {(name == "lstm" ? $"[{hidden}, wave([{2 * directions}, 3, 6], 60)]" : hidden)}, "
            + $"[{string.Join(", ", weights.Select((shape, i) => $"wave([{shape}], {i})"))}], {hasBiases}, 2, 0.0, False, {isBidirectional}, {isBatchFirst}";
        var script = $"""
            def wave(shape: List[int], phase: int) -> Tensor:
                return torch.sin(torch.cumsum(torch.ones(shape).flatten(), 0) * 1.7 + phase).view(shape)

            def difference() -> Tensor:
                expected, actual = list(torch.{name}({arguments})), list({name}{GpuOperators.Suffix}({arguments}))
                return torch.stack([(expected[i] - actual[i]).abs().max() for i in range(len(expected))]).max()

            """;
        var functions = jit.compile(Replacements.AddTo(script));
        Assert.InRange(ComputeDevice.Read<float>((Tensor)functions.invoke("difference"))[0], 0, 1e-5f);
    }

    [Fact]
    public void A_network_with_replacements_has_the_same_outputs()
    {
        using var scope = NewDisposeScope();
        var images = ComputeDevice.Cpu.From<float>(
            [.. Enumerable.Range(0, 2048).Select(i => MathF.Sin(i))],
            2,
            1,
            32,
            32
        );
        Assert.All(Features(isReplaced: false).Zip(Features(isReplaced: true)), pair =>
            Assert.Equal(pair.First, pair.Second, 1e-5f)
        );

        float[] Features(bool isReplaced)
        {
            var network = new ExportedNetwork(
                ExportedArchive.Read(ExportedNetworks.PathOf("layer-mixed.pt2")),
                "d",
                ComputeDevice.Cpu,
                false,
                isReplaced,
                isReplaced
            );
            using var parameters = InitialWeights.Create(network.Parameters, 0, ComputeDevice.Cpu);
            return ComputeDevice.Read<float>(
                network.Call(
                    parameters.Constants,
                    new CallBuffers(null, null),
                    images,
                    ComputeDevice.Cpu.Zeros([2, 4])
                )[1]
            );
        }
    }

    [Fact]
    public void Attention_trains_with_R1()
    {
        var config = LayerTrials.Config(ExportedNetworks.PathOf("layer-mixed.pt2"), Precision.Float32, r1: 1);
        Assert.Empty(TrialNetworkCheck.Run(config, dataRoot: null));
        using var folder = new TrainingFolder();
        folder.Run(config, workers: 1);
        Assert.InRange(folder.Reports[^1].Metrics["loss_r1"], double.Epsilon, double.MaxValue);
    }

    [Fact]
    public void An_operator_without_a_second_derivative_is_refused_with_its_layer()
    {
        var config = LayerTrials.Config(ExportedNetworks.PathOf("layer-manhattan.pt2"), Precision.Float32, r1: 1);
        var refusal = Assert.Throws<TrainingConfigException>(() => TrialNetworkCheck.Run(config, dataRoot: null));
        Assert.Mentions(refusal.Message, "trial.model.discriminator", "layer (Call)", "layers.py", "cdist", "r1: 0");
        Assert.Empty(TrialNetworkCheck.Run(config with { R1 = 0 }, dataRoot: null));
    }
}
