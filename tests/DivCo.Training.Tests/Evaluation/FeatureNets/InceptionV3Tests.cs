using System.Text.Json;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Tests the network from <c>python -m divco.features --inception</c>, with random weights.</summary>
[Trait("speed", "long")]
public sealed class InceptionV3Tests
{
    private const int Side = 299;

    [Fact]
    public void Its_features_are_those_of_the_published_architecture()
    {
        TestPython.Require("torch", "torchvision");
        using var folder = new TemporaryFolder();
        TestPython.Run(
            folder,
            $"""
            import hashlib, json, pathlib, sys, torch, torchvision, divco.features, plain_features
            torch.manual_seed(1)
            weights = torchvision.models.inception_v3(num_classes=1008, init_weights=False).state_dict()
            for name, value in weights.items():
                if value.dim() == 4:
                    torch.nn.init.kaiming_uniform_(value)
                elif name.endswith(("bn.weight", "running_var")):
                    value.uniform_(0.5, 1.5)
                elif value.is_floating_point():
                    value.uniform_(-0.3, 0.3)
            torch.save(weights, "weights.pth")
            sys.argv[1:] = ["--inception", "weights.pth"]
            try:
                divco.features.main()
            except SystemExit as refusal:
                assert refusal.code == 2
            assert not pathlib.Path("inception.safetensors").exists(), "weights that only look like the published ones were accepted"

            divco.features.PUBLISHED["InceptionV3"] = (hashlib.sha256(pathlib.Path("weights.pth").read_bytes()).hexdigest(), "")
            divco.features.main()

            image = torch.rand(1, 3, {Side}, {Side}) * 2 - 1
            pathlib.Path("image.json").write_text(json.dumps(image.flatten().tolist()))
            pathlib.Path("features.json").write_text(json.dumps(plain_features.inception(weights, image)[0].tolist()))
            """
        );
        using var net = ModuleFiles.OpenNetwork(folder.File("inception.safetensors"), 3, Side);
        var image = JsonSerializer.Deserialize<float[]>(File.ReadAllText(folder.File("image.json")))!;
        var found = net.ComputeFeatures(image);

        var expected = JsonSerializer.Deserialize<double[]>(File.ReadAllText(folder.File("features.json")))!;
        Assert.Equal(2048, expected.Length);
        Assert.Equal(2048, found.Length);
        Assert.True(expected.Max() > 0.01);
        Assert.All(expected.Zip(found), pair => Assert.Equal(pair.First, pair.Second, 2e-4 * expected.Max()));
    }
}
