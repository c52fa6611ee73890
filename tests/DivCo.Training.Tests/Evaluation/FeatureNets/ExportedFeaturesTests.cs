using DivCo.Training.Evaluation;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Tests.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

public sealed class ExportedFeaturesTests
{
    [Fact]
    public void A_frozen_network_gives_the_same_features()
    {
        using var folder = new TemporaryFolder();
        using var usual = new ExportedFeatures(ExportedNetworks.PathOf("encoder.pt2"), 1, 32, ComputeDevice.Cpu);
        using var frozen = new ExportedFeatures(
            ExportedNetworks.Freeze("encoder.pt2", folder),
            1,
            32,
            ComputeDevice.Cpu
        );
        using var scope = NewDisposeScope();
        var images = TensorMemory.Float32(RandomRows.Of(4, 32 * 32, seed: 1).Values.Span, 4, 1, 32, 32);
        Assert.Equal(
            ComputeDevice.Read<float>(usual.Features(images)),
            ComputeDevice.Read<float>(frozen.Features(images))
        );
    }

    // The encoder has batch norm, and was exported in training mode.
    [Fact]
    public void The_features_of_an_image_do_not_depend_on_other_images_or_earlier_calls()
    {
        using var net = new ExportedFeatures(ExportedNetworks.PathOf("encoder.pt2"), 1, 32, ComputeDevice.Cpu);
        using var scope = NewDisposeScope();
        var images = TensorMemory.Float32(RandomRows.Of(4, 32 * 32, seed: 1).Values.Span, 4, 1, 32, 32);
        var together = ComputeDevice.Read<float>(net.Features(images));
        var alone = ComputeDevice.Read<float>(net.Features(images.narrow(0, 0, 1)));

        Assert.Equal((16, 16), (net.Length, alone.Length));
        Assert.All(alone.Zip(together), pair => Assert.Equal(pair.First, pair.Second, 1e-4));
        Assert.Equal(together, ComputeDevice.Read<float>(net.Features(images)));
    }

    [Theory]
    [InlineData("encoder.pt2", 1, 64, 16, "[rows, 1, 64, 64]")]
    [InlineData("encoder.pt2", 3, 32, 16, "[rows, 3, 32, 32]")]
    [InlineData("encoder.pt2", 1, 32, 15, "15")]
    [InlineData("generator.pt2", 1, 32, 16, "[rows, 10]")]
    [InlineData("published-unet-discriminator.pt2", 2, 32, 16, "[rows, ...]")]
    [InlineData("state-dict.pt2", 1, 32, 16, "torch.export.save")]
    [InlineData("missing.pt2", 1, 32, 16, "missing.pt2")]
    public void A_network_that_does_not_fit_is_refused(string file, int channels, int size, int longest, string named)
    {
        var refusal = Assert.Throws<EvaluationException>(() =>
            new ExportedFeatures(ExportedNetworks.PathOf(file), channels, size, ComputeDevice.Cpu, longest)
        );
        Assert.StartsWith(file, refusal.Message, StringComparison.Ordinal);
        Assert.Contains(named, refusal.Message, StringComparison.Ordinal);
    }
}
