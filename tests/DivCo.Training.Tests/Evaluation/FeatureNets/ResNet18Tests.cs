using DivCo.Engine.Checkpoints;
using DivCo.Tasks.Sampling;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

public sealed class ResNet18Tests
{
    [Fact]
    public void The_stages_compute_what_ONNX_Runtime_computes_with_the_original_file()
    {
        var cpu = ComputeDevice.Cpu;
        using var scope = NewDisposeScope();
        using var net = new ResNet18(stages: 3, cpu);
        float[] pixels = [.. Enumerable.Range(0, 3 * 224 * 224).Select(i => (i % 251 / 125f) - 1)];
        var stages = net.Forward(cpu.From<float>(pixels, 1, 3, 224, 224));
        var found = stages.Select(maps => (double)ComputeDevice.Read<float>(maps.select(3, 3).select(2, 2).mean())[0]);
        Assert.Equal([2.91595, 0.97038, 0.55818], found, (one, other) => Math.Abs(one - other) < 2e-5);
    }

    [Theory]
    [InlineData(1, 1, 1)]
    [InlineData(3, 30, 50)]
    [InlineData(1, 20, 300)]
    public void Features_have_their_declared_length(int channels, int height, int width)
    {
        var cpu = ComputeDevice.Cpu;
        using var scope = NewDisposeScope();
        using var features = new PhotoFeatures(new(height, width), stages: 3, cpu);
        using var perceptual = new PerceptualFeatures(new(height, width), cpu);
        var images = cpu.Zeros([2, channels, height, width]);
        Assert.Equal([2, features.Length], features.Features(images).shape);
        Assert.Equal([2, perceptual.Length], perceptual.Features(images).shape);
    }

    [Fact]
    public void Missing_and_damaged_weights_are_refused()
    {
        using var folder = new TemporaryFolder();
        var path = Path.Combine(folder, FeatureSource.ResNetFile);
        Assert.Mentions(Assert.Throws<EvaluationException>(() => ResNet18.ReadWeights(path)).Message, path);
        var bytes = ResNet18.ReadWeights(Path.Combine(AppContext.BaseDirectory, FeatureSource.ResNetFile));
        bytes[^1] ^= 1;
        File.WriteAllBytes(path, bytes);
        Assert.Throws<EvaluationException>(() => ResNet18.ReadWeights(path));
    }
}
