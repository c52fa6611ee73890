using DivCo.Training.Checkpoints;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

/// <summary>Tests the network from <c>python -m divco.features --lpips</c>, with random weights.</summary>
[Trait("speed", "long")]
public sealed class LpipsTests
{
    private const int Side = 64;

    [Fact]
    public void The_distance_of_two_images_is_that_of_plain_loops()
    {
        Python.Require("torch", "torchvision", "safetensors");
        using var folder = new TemporaryFolder();
        var tensors = RandomWeights().ToList();
        using (var file = File.Create(folder.File("weights.safetensors")))
        {
            Safetensors.Write(file, tensors);
        }

        Python.Run(
            folder,
            """
            import hashlib, pathlib, sys, safetensors.torch, torch, divco.features
            for name, file in ("AlexNet", "alexnet.pth"), ("LPIPS 0.1", "alex.pth"):
                torch.save(safetensors.torch.load_file("weights.safetensors"), file)
                divco.features.PUBLISHED[name] = (hashlib.sha256(pathlib.Path(file).read_bytes()).hexdigest(), "")
            sys.argv[1:] = ["--lpips", "alexnet.pth", "alex.pth"]
            divco.features.main()
            """
        );
        using var net = new ExportedFeatures(folder.File("lpips.pt2"), 3, Side, ComputeDevice.Cpu);
        var images = Enumerable
            .Range(0, 2)
            .Select(seed => RandomRows.Of(1, 3 * Side * Side, seed).Values.ToArray())
            .ToArray();
        using var scope = NewDisposeScope();
        var found = RandomRows.SquaredDistance(
            ComputeDevice.Read<float>(net.Features(TensorMemory.Float32(images[0], 1, 3, Side, Side))),
            ComputeDevice.Read<float>(net.Features(TensorMemory.Float32(images[1], 1, 3, Side, Side)))
        );

        var weights = tensors.ToDictionary(
            tensor => tensor.Name,
            tensor => tensor.Values.ToArray().Select(value => (double)value).ToArray()
        );
        PlainMaps[][] layers = [.. images.Select(image => Layers(weights, image))];
        double expected = 0;
        for (int layer = 0; layer < 5; layer++)
        {
            (PlainMaps one, PlainMaps other, double[] linear) = (
                layers[0][layer],
                layers[1][layer],
                weights[$"lin{layer}.model.1.weight"]
            );
            int positions = one.Height * one.Width;
            for (int position = 0; position < positions; position++)
            {
                (double norm1, double norm2) = (Norm(one, position), Norm(other, position));
                expected += Enumerable
                    .Range(0, one.Channels)
                    .Sum(channel =>
                        linear[channel]
                        / positions
                        * Math.Pow(
                            (one.Values[(channel * positions) + position] / norm1)
                                - (other.Values[(channel * positions) + position] / norm2),
                            2
                        )
                    );
            }
        }

        Assert.Equal([64, 192, 384, 256, 256], layers[0].Select(layer => layer.Channels));
        Assert.True(expected > 0.01);
        Assert.Equal(expected, found, 1e-4 * expected);

        // The same file takes grey images of another size.
        using var small = new ExportedFeatures(folder.File("lpips.pt2"), 1, 32, ComputeDevice.Cpu);
        var grey = TensorMemory.Float32(images[0].AsSpan(0, 32 * 32), 1, 1, 32, 32);
        Assert.Equal(
            ComputeDevice.Read<float>(net.Features(grey.repeat(1, 3, 1, 1))),
            ComputeDevice.Read<float>(small.Features(grey))
        );
    }

    /// <summary>Returns weights with the names and shapes of torchvision's AlexNet and the authors' linear layers.</summary>
    private static IEnumerable<TensorRecord> RandomWeights()
    {
        (string Name, long[] Shape)[] convolutions =
        [
            ("features.0", [64, 3, 11, 11]),
            ("features.3", [192, 64, 5, 5]),
            ("features.6", [384, 192, 3, 3]),
            ("features.8", [256, 384, 3, 3]),
            ("features.10", [256, 256, 3, 3]),
        ];
        foreach (var (layer, (name, shape)) in convolutions.Index())
        {
            var scale = MathF.Sqrt(6f / (shape[1] * shape[2] * shape[3]));
            yield return Draw($"{name}.weight", shape, value => scale * value);
            yield return Draw($"{name}.bias", [shape[0]], value => 0.3f * value);
            yield return Draw($"lin{layer}.model.1.weight", [1, shape[0], 1, 1], MathF.Abs);
        }

        static TensorRecord Draw(string name, long[] shape, Converter<float, float> spread)
        {
            var length = (int)shape.Aggregate((product, size) => product * size);
            return new(name, shape, Array.ConvertAll(RandomRows.Of(1, length, seed: length).Values.ToArray(), spread));
        }
    }

    private static PlainMaps[] Layers(Dictionary<string, double[]> weights, float[] image)
    {
        double[] shift = [-0.030, -0.088, -0.188],
            scale = [0.458, 0.448, 0.450];
        var scaled = new PlainMaps([.. image.Select(value => (double)value)], 3, Side, Side).Map(
            (value, channel) => (value - shift[channel]) / scale[channel]
        );
        var one = Layer("features.0", scaled, 64, 11, 4, 2);
        var two = Layer("features.3", one.Pool(Enumerable.Max, 2, 0), 192, 5, 1, 2);
        var three = Layer("features.6", two.Pool(Enumerable.Max, 2, 0), 384, 3, 1, 1);
        var four = Layer("features.8", three, 256, 3, 1, 1);
        return [one, two, three, four, Layer("features.10", four, 256, 3, 1, 1)];

        PlainMaps Layer(string name, PlainMaps x, int outputs, int kernel, int stride, int padding) =>
            x.Convolve(weights[$"{name}.weight"], outputs, (kernel, kernel), stride, (padding, padding))
                .Map((value, channel) => value + weights[$"{name}.bias"][channel])
                .Relu();
    }

    private static double Norm(PlainMaps maps, int position) =>
        Math.Sqrt(
            Enumerable
                .Range(0, maps.Channels)
                .Sum(channel => Math.Pow(maps.Values[(channel * maps.Height * maps.Width) + position], 2))
        ) + 1e-10;
}
