using DivCo.Tasks.Kernels;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Kernels;

/// <summary>Random inputs for the tests of our CPU kernels, and the comparison of their results.</summary>
internal static class KernelCases
{
    /// <summary>The largest error of a result, as a share of the largest value in its tensor.</summary>
    private const double Tolerance = 3e-5;

    public static float[] DrawValues(Random random, int length) =>
        [.. Enumerable.Range(0, length).Select(_ => (2 * random.NextSingle()) - 1)];

    public static Tensor DrawTensor(Random random, params long[] shape) =>
        ComputeDevice.Cpu.From<float>(DrawValues(random, (int)shape.Aggregate((a, b) => a * b)), shape);

    /// <summary>
    /// Draws any kernel up to 7 x 7 with few channels. Each tenth shape has enough weights for slabs and pieces, or tiles for blocks. As many have at
    /// most three channels.
    /// </summary>
    public static ConvolutionShape DrawShape(Random random, int number)
    {
        var (rows, channels, extra) = (number % 20) switch
        {
            0 => (2, 200, 8),
            10 => (9, 70, 30),
            5 or 15 => (5, 3, 40),
            _ => (5, 20, 14),
        };
        var isLarge = number % 10 == 0;
        var stride = random.Next(1, isLarge ? 3 : 4);
        var padding = random.Next(4);
        var down = DrawAxis();
        return new(DrawCount(rows), DrawCount(channels), DrawCount(channels), down, DrawAxis());

        int DrawCount(int most) => random.Next(isLarge ? 2 * most / 3 : 1, most + 1);

        ConvolutionAxis DrawAxis()
        {
            var kernel = isLarge ? random.Next(3, 5) : random.Next(1, 8);
            var image = Math.Max(1, kernel - (2 * padding)) + DrawCount(extra) - 1;
            return new(image, ((image + (2 * padding) - kernel) / stride) + 1, kernel, stride, padding);
        }
    }

    /// <summary>
    /// Runs a computation in guarded memory with each kind of vector and several teams, and checks that all give the same bits. The teams' threads
    /// run backwards, one after the other.
    /// </summary>
    public static float[][] RunEveryWay(Func<CpuKernels, Team, GuardedMemory, float[][]> compute)
    {
        Assert.SkipWhen(CpuKernels.Supported.Count == 0, "needs AVX2");
        List<float[][]> results = [];
        foreach (var kernels in CpuKernels.Supported.Append(new CpuKernels<WideLanes>()))
        {
            foreach (var threads in (int[])[1, 2 + results.Count])
            {
                using var memory = new GuardedMemory(guardsEnd: threads == 1);
                var team = new Team(threads, work => Enumerable.Range(0, threads).Reverse().ToList().ForEach(work));
                results.Add(compute(kernels, team, memory));
                Assert.True(ReadBits(results[0]).SequenceEqual(ReadBits(results[^1])), $"{kernels}, {threads} threads");
            }
        }

        return results[0];

        static IEnumerable<int> ReadBits(float[][] tensors) =>
            tensors.SelectMany(values => values).Select(BitConverter.SingleToInt32Bits);
    }

    /// <summary>Computes a function in float32 and in float64, and compares its result, its gradients, and the gradients of a penalty on those.</summary>
    public static void AssertSameDerivatives(
        Random random,
        Tensor[] inputs,
        Func<Tensor[], Tensor> function,
        string name
    )
    {
        var slope = DrawTensor(random, function(inputs).shape);
        var expected = Differentiate(float64);
        foreach (var (order, found) in Differentiate(float32).Index())
        {
            AssertClose(expected[order], found, $"{name}, result {order}");
        }

        List<Tensor> Differentiate(ScalarType type)
        {
            Tensor[] leaves = [.. inputs.Select(input => input.detach().to(type).requires_grad_())];
            var output = function(leaves);
            var weights = slope.detach().to(type).requires_grad_();
            var first = autograd.grad([output], leaves, [weights], retain_graph: true);
            var recorded = autograd.grad([output], leaves, [weights], retain_graph: true, create_graph: true);
            var penalty = recorded.Select(gradient => (gradient * gradient).sum()).Aggregate(add);

            // The gradient of a bias or a shift doesn't depend on itself, so it's left out.
            return [output, .. first, .. recorded, .. autograd.grad([penalty], [weights, .. leaves.Take(2)])];
        }
    }

    public static void AssertClose(Tensor expected, Tensor found, string name)
    {
        Assert.Equal(expected.shape, found.shape);
        var error = (found.to(float64) - expected).abs().max().item<double>();
        var size = Math.Max(1, expected.abs().max().item<double>());
        Assert.True(error <= Tolerance * size, $"{name}: the error is {error / size:g2} of the largest value");
    }
}
