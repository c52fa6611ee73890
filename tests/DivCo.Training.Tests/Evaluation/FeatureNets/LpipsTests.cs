using System.Text.Json;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Tests the network from <c>python -m divco.features --lpips</c>, with random weights.</summary>
[Trait("speed", "long")]
public sealed class LpipsTests
{
    private const int Side = 64;

    [Fact]
    public void The_distance_of_two_images_is_that_of_the_published_formula()
    {
        TestPython.Require("torch", "torchvision");
        using var folder = new TemporaryFolder();
        TestPython.Run(
            folder,
            $"""
            import hashlib, json, pathlib, sys, torch, torchvision, divco.features, plain_features
            torch.manual_seed(1)
            layers = torchvision.models.alexnet().features
            weights = layers.state_dict(prefix="features.")
            for number, layer in enumerate(one for one in layers if isinstance(one, torch.nn.Conv2d)):
                torch.nn.init.kaiming_uniform_(layer.weight)
                torch.nn.init.uniform_(layer.bias, -0.3, 0.3)
                weights["lin%d.model.1.weight" % number] = torch.rand(1, layer.out_channels, 1, 1)
            for name, file in ("AlexNet", "alexnet.pth"), ("LPIPS 0.1", "alex.pth"):
                torch.save(weights, file)
                divco.features.PUBLISHED[name] = (hashlib.sha256(pathlib.Path(file).read_bytes()).hexdigest(), "")
            sys.argv[1:] = ["--lpips", "alexnet.pth", "alex.pth"]
            divco.features.main()

            images = torch.rand(2, 3, {Side}, {Side}) * 2 - 1
            pathlib.Path("images.json").write_text(json.dumps(images.flatten(1).tolist()))
            pathlib.Path("distance").write_text(str(plain_features.lpips(weights, images)))
            """
        );
        using var net = ModuleFiles.OpenNetwork(folder.File("lpips.safetensors"), 3, Side);
        var images = JsonSerializer.Deserialize<float[][]>(File.ReadAllText(folder.File("images.json")))!;
        var found = RandomRows.SquaredDistance(net.ComputeFeatures(images[0]), net.ComputeFeatures(images[1]));

        var expected = double.Parse(File.ReadAllText(folder.File("distance")));
        Assert.True(expected > 0.01);
        Assert.Equal(expected, found, 1e-4 * expected);

        // The same file takes grey images of another size.
        using var small = ModuleFiles.OpenNetwork(folder.File("lpips.safetensors"), 1, 32);
        using var colour = ModuleFiles.OpenNetwork(folder.File("lpips.safetensors"), 3, 32);
        var grey = images[0][..(32 * 32)];
        Assert.Equal(colour.ComputeFeatures([.. grey, .. grey, .. grey]), small.ComputeFeatures(grey));
    }
}
