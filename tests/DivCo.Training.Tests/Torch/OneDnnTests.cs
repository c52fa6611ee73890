using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Torch;

/// <summary>
/// Tests that convolutions use oneDNN on every machine and give correct results. On every machine, oneDNN
/// must split the convolutions into the same blocks, whatever the sizes of the processor's caches.
/// </summary>
public sealed class OneDnnTests
{
    private const int Kernel = 4;

    // An AMD EPYC: family 25, model 17, stepping 1.
    private static readonly uint[] _processor = [1, 15, 1, 1, 10, 25, 17];

    private static readonly int[] _channels = [1, 3, 8, 11, 14, 33];

    /// <summary>
    /// A convolution computes a small image from a large one, and a transposed convolution does the opposite. The test compares the
    /// forward and backward passes of both with plain loops. All numbers are small and whole, so the sums are exact in any order.
    /// </summary>
    [Theory]
    [InlineData(2, 2, 1)]
    [InlineData(32, 2, 1)]
    [InlineData(2, 1, 0)]
    [InlineData(32, 1, 0)]
    [Trait("speed", "slow")]
    public void Convolutions_are_those_of_a_plain_loop_for_any_number_of_channels(int images, int stride, int padding)
    {
        List<string> wrong = [];
        foreach (var (channels, maps) in _channels.SelectMany(one => _channels.Select(other => (one, other))))
        {
            using var scope = NewDisposeScope();
            const int smallSize = 4;
            var largeSize = ((smallSize - 1) * stride) + Kernel - (2 * padding);
            var large = new Numbers(images, channels, largeSize, seed: 1);
            var small = new Numbers(images, maps, smallSize, seed: 2);
            var weights = new Numbers(maps, channels, Kernel, seed: 3);
            var expected = Convolve(large, small, weights, stride, padding);

            var x = large.Leaf();
            var w = weights.Leaf();
            var y = nn.functional.conv2d(x, w, null, [stride, stride], [padding, padding]);
            y.backward([small.Leaf().detach()]);
            Compare("forward", y, expected.Small);
            Compare("backward", x.grad!, expected.Large);
            Compare("backward to the weights", w.grad!, expected.Weights);

            x = small.Leaf();
            w = weights.Leaf();
            y = nn.functional.conv_transpose2d(x, w, null, [stride, stride], [padding, padding]);
            y.backward([large.Leaf().detach()]);
            Compare("transposed forward", y, expected.Large);
            Compare("transposed backward", x.grad!, expected.Small);
            Compare("transposed backward to the weights", w.grad!, expected.Weights);

            void Compare(string pass, Tensor actual, double[] numbers)
            {
                if (!ComputeDevice.Read<float>(actual.detach()).Select(number => (double)number).SequenceEqual(numbers))
                {
                    wrong.Add($"{channels} to {maps} channels, {pass}");
                }
            }
        }

        Assert.Empty(wrong);
    }

    [Fact]
    public void It_is_in_use()
    {
        Assert.True(IsEnabled("_ZNK2at7Context17userEnabledMkldnnEv"));
        Assert.Contains("onednn avx2, equal caches", ComputeDevice.Cpu.HardwareClass, StringComparison.Ordinal);
    }

    [Fact]
    public void Nnpack_is_not_in_use_because_some_processors_lack_it() =>
        Assert.False(IsEnabled("_ZNK2at7Context17userEnabledNNPACKEv"));

    [Fact]
    public void The_sizes_of_the_caches_are_found_and_replaced()
    {
        uint[] before = [7, 7, 7];
        uint[] memory = [.. before, .. Description([48 << 10, 2 << 20, 60 << 20], [1, 1, 24]), 0, .. _processor, 7];
        Assert.Equal([before.Length], OneDnnCaches.Find(memory, _processor));
        OneDnnCaches.Write(memory.AsSpan(before.Length));
        uint[] after = [.. before, .. Description([32 << 10, 1 << 20, 1 << 20], [1, 1, 1]), 0, .. _processor, 7];
        Assert.Equal(after, memory);
    }

    [Fact]
    public void Each_description_is_found_and_nothing_else()
    {
        uint[] hidden = [.. Description([1, 1, 1], [1, 1, 1]), 0, .. _processor];
        uint[] none = [.. Description([], []), 0, .. _processor];
        Assert.Equal([0, hidden.Length], OneDnnCaches.Find([.. hidden, .. none], _processor));
        Assert.Empty(OneDnnCaches.Find(hidden.AsSpan(1), _processor)); // the description begins before the searched memory
        Assert.Empty(OneDnnCaches.Find(hidden.AsSpan(..^1), _processor)); // the description ends after the searched memory
        Assert.Empty(OneDnnCaches.Find([.. Description([1, 1, 1], [1, 1]), 0, .. _processor], _processor));
        Assert.Empty(OneDnnCaches.Find([.. Enumerable.Repeat(11u, 22), .. _processor], _processor));
        Assert.Empty(OneDnnCaches.Find([], _processor));
    }

    [Theory]
    [InlineData(0x00A10F11, 1, 15, 1, 1, 10, 25, 17)] // AMD EPYC 9004
    [InlineData(0x000806F8, 15, 6, 8, 8, 0, 6, 143)] // Intel Xeon, fourth generation
    public void A_processor_is_identified_as_Xbyak_does(uint signature, params int[] words) =>
        Assert.Equal(words.Select(word => (uint)word), OneDnnCaches.Identify(signature));

    private static unsafe bool IsEnabled(string symbol)
    {
        var context = ((delegate* unmanaged<nint>)LibTorch.Symbol("_ZN2at13globalContextEv"))();
        return ((delegate* unmanaged<nint, byte>)LibTorch.Symbol(symbol))(context) != 0;
    }

    private static uint[] Description(uint[] sizes, uint[] sharers) =>
        [.. sizes, .. new uint[10 - sizes.Length], .. sharers, .. new uint[10 - sharers.Length], (uint)sizes.Length];

    /// <summary>Computes each of a convolution's three parts (large image, small image and weights) from the other two, in float64.</summary>
    private static (double[] Large, double[] Small, double[] Weights) Convolve(
        Numbers large,
        Numbers small,
        Numbers weights,
        int stride,
        int padding
    )
    {
        var toLarge = new double[large.Values.Length];
        var toSmall = new double[small.Values.Length];
        var toWeights = new double[weights.Values.Length];
        for (var image = 0; image < small.Rows; image++)
        for (var map = 0; map < small.Channels; map++)
        for (var y = 0; y < small.Size; y++)
        for (var x = 0; x < small.Size; x++)
        for (var channel = 0; channel < large.Channels; channel++)
        for (var i = 0; i < Kernel; i++)
        for (var j = 0; j < Kernel; j++)
        {
            var row = (y * stride) + i - padding;
            var column = (x * stride) + j - padding;
            if (row < 0 || row >= large.Size || column < 0 || column >= large.Size)
            {
                continue;
            }

            var l = large.At(image, channel, row, column);
            var s = small.At(image, map, y, x);
            var w = weights.At(map, channel, i, j);
            toLarge[l] += (double)small.Values[s] * weights.Values[w];
            toSmall[s] += (double)large.Values[l] * weights.Values[w];
            toWeights[w] += (double)large.Values[l] * small.Values[s];
        }

        return (toLarge, toSmall, toWeights);
    }

    /// <summary>Square images of whole numbers from -3 to 3.</summary>
    private sealed class Numbers(int rows, int channels, int size, int seed)
    {
        public int Rows => rows;

        public int Channels => channels;

        public int Size => size;

        public float[] Values { get; } = Draw(rows * channels * size * size, new Random(seed));

        public int At(int row, int channel, int y, int x) => (((((row * channels) + channel) * size) + y) * size) + x;

        public Tensor Leaf() => tensor(Values, [rows, channels, size, size], requires_grad: true);

        private static float[] Draw(int count, Random random) =>
            [.. Enumerable.Range(0, count).Select(_ => (float)random.Next(-3, 4))];
    }
}
