using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>Augments images of a shard before the discriminator sees them.</summary>
/// <param name="real">True for real images, false for generated ones.</param>
/// <param name="spread">Repeats the values of each sample for all images of that sample: [samples, ...] to [images, ...].</param>
internal delegate Tensor ShardAugmentation(Tensor images, bool real, Func<Tensor, Tensor> spread);

/// <summary>
/// Differentiable augmentation (Zhao et al., NeurIPS 2020). The discriminator never sees an original image, real or generated. It sees a shifted copy
/// with changed colours, from which a square is cut out. This keeps it from memorising a small data set. The gradient reaches the generator through
/// all of these operations. The random values depend only on the sample, so all images of a sample are changed in the same way, on any shard.
/// </summary>
internal sealed class DiscriminatorAugmentation(ulong seed)
{
    private const int Numbers = 7;
    private const double LargestShift = 1.0 / 8,
        Cutout = 1.0 / 2;

    private readonly PhiloxStream _reals = new(seed, StreamPurpose.RealVariation);
    private readonly PhiloxStream _generated = new(seed, StreamPurpose.GeneratedVariation);

    /// <summary>Draws random augmentations for the images of some samples, to pass to <see cref="Apply"/>. The tensors are in host memory.</summary>
    /// <param name="time">Number of the batch since the start of the trial.</param>
    /// <param name="first">Position of the first sample in the global batch.</param>
    /// <param name="samples">Number of samples, which are consecutive in the batch.</param>
    /// <param name="size">Height and width of the images.</param>
    public Tensor[] Draw(bool real, int time, int first, int samples, int size)
    {
        var (brightness, saturation, contrast) = (NewTensor(1), NewTensor(1), NewTensor(1));
        var (rows, columns, masks) = (NewTensor(size), NewTensor(size), NewTensor(size));
        rows.Values.Clear();
        columns.Values.Clear();
        Span<double> drawn = stackalloc double[Numbers];
        for (var i = 0; i < samples; i++)
        {
            (real ? _reals : _generated).Uniforms((uint)time, (uint)(first + i), 0, drawn);
            brightness.Values[i] = (float)(drawn[0] - 0.5);
            saturation.Values[i] = (float)(2 * drawn[1]);
            contrast.Values[i] = (float)(drawn[2] + 0.5);
            Shift(rows.Values[(i * size * size)..], size, drawn[3]);
            Shift(columns.Values[(i * size * size)..], size, drawn[4]);
            Mask(masks.Values.Slice(i * size * size, size * size), size, drawn[5], drawn[6]);
        }

        return [brightness.Tensor, saturation.Tensor, contrast.Tensor, rows.Tensor, columns.Tensor, masks.Tensor];

        HostTensor<float> NewTensor(int side) => new(samples, 1, side, side);
    }

    /// <summary>Applies random augmentations to images.</summary>
    /// <param name="images">[rows, C, H, W].</param>
    /// <param name="drawn">The result of <see cref="Draw"/>, on the device of the images.</param>
    /// <param name="spread">Copies random values to all images that belong to the same sample of the batch: [samples, ...] to [rows, ...].</param>
    public static Tensor Apply(Tensor images, Tensor[] drawn, Func<Tensor, Tensor> spread)
    {
        var changes = Array.ConvertAll(drawn, tensor => spread(tensor));
        var (brightness, saturation, contrast) = (changes[0], changes[1], changes[2]);
        var (rows, columns, masks) = (changes[3], changes[4], changes[5]);

        // Change brightness, saturation and contrast. Then multiply by 0/1 matrices to shift the image, and by the mask to cut out the square.
        var x = Layers.Add(images, brightness);
        var grey = x.mean([1], keepdim: true);
        x = Layers.Add((x - grey) * saturation, grey);
        var mean = x.mean([1, 2, 3], keepdim: true);
        x = Layers.Add((x - mean) * contrast, mean);
        x = rows.matmul(x).matmul(columns.transpose(2, 3));
        return x * masks;
    }

    /// <summary>Fills a matrix that shifts an image along one axis, by at most an eighth of its size. Pixels from outside the image are 0.</summary>
    private static void Shift(Span<float> matrix, int size, double drawn)
    {
        var largest = (int)(size * LargestShift);
        var shift = (int)(drawn * ((2 * largest) + 1)) - largest;
        for (var row = Math.Max(0, -shift); row < Math.Min(size, size - shift); row++)
        {
            matrix[(row * size) + row + shift] = 1;
        }
    }

    /// <summary>Fills a mask with ones, and with zeros in a square around a random pixel. The square is half as wide as the image.</summary>
    private static void Mask(Span<float> mask, int size, double x, double y)
    {
        mask.Fill(1);
        var side = (int)(size * Cutout);
        var (left, top) = ((int)(x * (size + 1)) - (side / 2), (int)(y * (size + 1)) - (side / 2));
        for (var row = Math.Max(0, top); row < Math.Min(size, top + side); row++)
        {
            var from = Math.Max(0, left);
            mask.Slice((row * size) + from, Math.Max(0, Math.Min(size, left + side) - from)).Clear();
        }
    }
}
