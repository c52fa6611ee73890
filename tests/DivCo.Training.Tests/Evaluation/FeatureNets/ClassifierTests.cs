namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Tests the network from <c>python -m divco.features --classifier</c>.</summary>
[Trait("speed", "long")]
public sealed class ClassifierTests
{
    [Fact]
    public void Its_features_tell_the_classes_apart_in_grey_images_of_another_size()
    {
        TestPython.Require("torch", "torchvision");
        using var folder = new TemporaryFolder();
        TestPython.Run(
            folder,
            """
            import functools, pathlib, sys, PIL.Image, divco.features
            for name, level in ("dark", 30), ("light", 200):
                pathlib.Path("train", name).mkdir(parents=True)
                for i in range(20):
                    PIL.Image.new("L", (40, 24), level + i).save(f"train/{name}/{i}.png")
            divco.features.train_classifier = functools.partial(divco.features.train_classifier, steps=40)
            sys.argv[1:] = ["--classifier", "train"]
            divco.features.main()
            """
        );
        using var net = ModuleFiles.OpenNetwork(folder.File("classifier.safetensors"), 1, 16);
        float[] images = [.. ((float[])[-0.7f, -0.65f, 0.6f]).SelectMany(grey => Enumerable.Repeat(grey, 16 * 16))];
        var rows = net.ComputeFeatures(images).Chunk(128).ToList();
        Assert.True(RandomRows.SquaredDistance(rows[0], rows[2]) > 10 * RandomRows.SquaredDistance(rows[0], rows[1]));
    }
}
