using DivCo.Training.Checkpoints;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Tests the network from <c>python -m divco.features --inception</c>, with random weights.</summary>
[Trait("speed", "long")]
public sealed class InceptionV3Tests
{
    private const int Side = 75; // the smallest image for which every layer has an output

    [Fact]
    public void Its_features_are_those_of_plain_loops_over_the_published_architecture()
    {
        Python.Require("torch", "torchvision");
        using var folder = new TemporaryFolder();
        Python.Run(
            folder,
            $"""
            import hashlib, pathlib, sys, torch, torchvision, divco.features
            assert divco.features.InceptionV3.SIZE == (299, 299)
            divco.features.InceptionV3.SIZE = ({Side}, {Side})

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
            assert not pathlib.Path("inception.pt2").exists(), "weights that only look like the published ones were accepted"

            divco.features.PUBLISHED["InceptionV3"] = (hashlib.sha256(pathlib.Path("weights.pth").read_bytes()).hexdigest(), "")
            divco.features.main()
            """
        );
        using var net = new ExportedFeatures(folder.File("inception.pt2"), 3, Side, ComputeDevice.Cpu);
        var image = RandomRows.Of(1, 3 * Side * Side, seed: 3).Values.ToArray();
        using var scope = NewDisposeScope();
        var found = TensorMemory.Floats(net.Features(TensorMemory.Float32(image, 1, 3, Side, Side))).ToArray();

        var weights = ExportedArchive
            .Read(folder.File("inception.pt2"))
            .Tensors.Select(each => new TensorRecord(
                each.Key["blocks.".Length..],
                each.Value.Shape,
                each.Value.ToFloats()
            ))
            .ToDictionary(tensor => tensor.Name);
        var expected = Features(weights, new PlainMaps([.. image.Select(value => (double)value)], 3, Side, Side));
        Assert.Equal(2048, found.Length);
        Assert.True(expected.Max() > 0.01);
        Assert.All(expected.Zip(found), pair => Assert.Equal(pair.First, pair.Second, 2e-4 * expected.Max()));
    }

    private static double[] Features(Dictionary<string, TensorRecord> weights, PlainMaps x)
    {
        x = Valid("Conv2d_1a_3x3", x, 2);
        x = Valid("Conv2d_2a_3x3", x);
        x = Same("Conv2d_2b_3x3", x);
        x = x.Pool(Enumerable.Max, 2, 0);
        x = Valid("Conv2d_3b_1x1", x);
        x = Valid("Conv2d_4a_3x3", x);
        x = x.Pool(Enumerable.Max, 2, 0);
        foreach (string block in (string[])["Mixed_5b", "Mixed_5c", "Mixed_5d"])
        {
            x = PlainMaps.Concatenate(
                Same($"{block}.branch1x1", x),
                Chain(block, x, "branch5x5_1", "branch5x5_2"),
                Chain(block, x, "branch3x3dbl_1", "branch3x3dbl_2", "branch3x3dbl_3"),
                Same($"{block}.branch_pool", x.Pool(Enumerable.Average, 1, 1))
            );
        }

        x = PlainMaps.Concatenate(
            Valid("Mixed_6a.branch3x3", x, 2),
            Valid("Mixed_6a.branch3x3dbl_3", Chain("Mixed_6a", x, "branch3x3dbl_1", "branch3x3dbl_2"), 2),
            x.Pool(Enumerable.Max, 2, 0)
        );
        foreach (string block in (string[])["Mixed_6b", "Mixed_6c", "Mixed_6d", "Mixed_6e"])
        {
            x = PlainMaps.Concatenate(
                Same($"{block}.branch1x1", x),
                Chain(block, x, "branch7x7_1", "branch7x7_2", "branch7x7_3"),
                Chain(
                    block,
                    x,
                    "branch7x7dbl_1",
                    "branch7x7dbl_2",
                    "branch7x7dbl_3",
                    "branch7x7dbl_4",
                    "branch7x7dbl_5"
                ),
                Same($"{block}.branch_pool", x.Pool(Enumerable.Average, 1, 1))
            );
        }

        x = PlainMaps.Concatenate(
            Valid("Mixed_7a.branch3x3_2", Same("Mixed_7a.branch3x3_1", x), 2),
            Valid("Mixed_7a.branch7x7x3_4", Chain("Mixed_7a", x, "branch7x7x3_1", "branch7x7x3_2", "branch7x7x3_3"), 2),
            x.Pool(Enumerable.Max, 2, 0)
        );
        foreach (string block in (string[])["Mixed_7b", "Mixed_7c"])
        {
            var three = Same($"{block}.branch3x3_1", x);
            var twice = Chain(block, x, "branch3x3dbl_1", "branch3x3dbl_2");
            x = PlainMaps.Concatenate(
                Same($"{block}.branch1x1", x),
                Same($"{block}.branch3x3_2a", three),
                Same($"{block}.branch3x3_2b", three),
                Same($"{block}.branch3x3dbl_3a", twice),
                Same($"{block}.branch3x3dbl_3b", twice),
                Same($"{block}.branch_pool", x.Pool(block == "Mixed_7b" ? Enumerable.Average : Enumerable.Max, 1, 1))
            );
        }

        return [.. x.Values.Chunk(x.Height * x.Width).Select(map => map.Average())];

        PlainMaps Chain(string block, PlainMaps input, params string[] names) =>
            names.Aggregate(input, (inner, name) => Same($"{block}.{name}", inner));

        PlainMaps Same(string name, PlainMaps input) =>
            Layer(
                name,
                input,
                1,
                ((int)weights[$"{name}.conv.weight"].Shape[2] / 2, (int)weights[$"{name}.conv.weight"].Shape[3] / 2)
            );

        PlainMaps Valid(string name, PlainMaps input, int stride = 1) => Layer(name, input, stride, (0, 0));

        PlainMaps Layer(string name, PlainMaps input, int stride, (int, int) padding)
        {
            var weight = weights[$"{name}.conv.weight"];
            Assert.Equal(input.Channels, weight.Shape[1]);
            double[] scale = Values("weight"),
                bias = Values("bias"),
                mean = Values("running_mean"),
                variance = Values("running_var");
            return input
                .Convolve(
                    [.. weight.Values.ToArray().Select(value => (double)value)],
                    (int)weight.Shape[0],
                    ((int)weight.Shape[2], (int)weight.Shape[3]),
                    stride,
                    padding
                )
                .Map(
                    (value, channel) =>
                        ((value - mean[channel]) / Math.Sqrt(variance[channel] + 0.001) * scale[channel])
                        + bias[channel]
                )
                .Relu();

            double[] Values(string of) =>
                [.. weights[$"{name}.bn.{of}"].Values.ToArray().Select(value => (double)value)];
        }
    }
}
