using System.Text.Json;
using DivCo.Protocol;
using DivCo.Training.Sampling;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Compares the features that a step's child computes with those of built-in trials.</summary>
[Trait("speed", "slow")]
public sealed class ChildFeaturesTests
{
    [Fact]
    public void Python_computes_the_features_and_layouts_of_built_in_trials()
    {
        TestPython.Require("torch");
        using var folder = new TemporaryFolder();
        TestPython.Run(
            folder,
            $"""
            import json, pathlib, torch
            from divco._child.evaluation import image_features
            photos = image_features.PhotoFeatures(pathlib.Path("{Path.Combine(
                AppContext.BaseDirectory,
                FeatureSource.ResNetFile
            )}"))
            shapes = (1, 28, 28), (3, 64, 64), (3, 20, 301), (3, 150, 97), (1, 1, 1), (5, 33, 7), (600, 3, 3)
            cases = []
            torch.manual_seed(1)
            torch.set_grad_enabled(False)
            for shape in shapes:
                images = torch.randn(2, *shape).cumsum(3).sin()
                nets = [image_features.FixedFilters(shape[0]), photos][: 2 if shape[0] in (1, 3) else 1]
                for net in nets:
                    parts = [images, *net.describe(images)]
                    cases.append(dict(IsPhoto=net is photos, Shape=shape, Parts=[x.flatten().tolist() for x in parts]))
            pathlib.Path("cases.json").write_text(json.dumps(cases))
            """
        );
        var cases = JsonSerializer.Deserialize<Case[]>(File.ReadAllText(folder.File("cases.json")))!;

        Assert.Equal(12, cases.Length);
        foreach (var (isPhoto, shape, parts) in cases)
        {
            using var scope = NewDisposeScope();
            var size = new ImageSize(shape[1], shape[2]);
            using ILayoutNet net = isPhoto
                ? new PhotoFeatures(size, stages: 2, ComputeDevice.Cpu)
                : new FixedFilters(shape[0], size, ComputeDevice.Cpu, regions: 1);
            var (features, layout) = net.Describe(TensorMemory.Float32(parts[0], 2, shape[0], shape[1], shape[2]));

            AssertClose(ComputeDevice.Read<float>(features.contiguous()), parts[1]);
            AssertClose(ComputeDevice.Read<float>(layout.contiguous()), parts[2]);
        }
    }

    private static void AssertClose(float[] expected, float[] found)
    {
        // The root of a texture turns a rounding error near 0 into one of 1e-4.
        var tolerance = 1e-3f * expected.Max(Math.Abs);
        Assert.Equal(expected, found, (one, other) => Math.Abs(one - other) <= tolerance);
    }

    private sealed record Case(bool IsPhoto, int[] Shape, float[][] Parts);
}
