using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Tests the network from <c>python -m divco.features --classifier</c>.</summary>
[Trait("speed", "long")]
public sealed class ClassifierTests
{
    [Fact]
    public void Its_features_tell_the_classes_apart_in_grey_images_of_another_size()
    {
        Python.Require("torch", "torchvision");
        using var folder = new TemporaryFolder();
        Python.Run(
            folder,
            """
            import functools, pathlib, sys, PIL.Image, divco.features
            for name, level in ("dark", 30), ("light", 200):
                pathlib.Path("train", name).mkdir(parents=True)
                for i in range(20):
                    PIL.Image.new("L", (40, 24), level + i).save(f"train/{name}/{i}.png")
            divco.features.Classifier.__init__ = functools.partialmethod(divco.features.Classifier.__init__, steps=40)
            sys.argv[1:] = ["--classifier", "train"]
            divco.features.main()
            """
        );
        using var net = new ExportedFeatures(folder.File("classifier.pt2"), 1, 16, ComputeDevice.Cpu);
        using var scope = NewDisposeScope();
        float[] images = [.. ((float[])[-0.7f, -0.65f, 0.6f]).SelectMany(grey => Enumerable.Repeat(grey, 16 * 16))];
        var rows = ComputeDevice
            .Read<float>(net.Features(TensorMemory.Float32(images, 3, 1, 16, 16)))
            .Chunk(128)
            .ToList();
        Assert.True(RandomRows.SquaredDistance(rows[0], rows[2]) > 10 * RandomRows.SquaredDistance(rows[0], rows[1]));
    }
}
