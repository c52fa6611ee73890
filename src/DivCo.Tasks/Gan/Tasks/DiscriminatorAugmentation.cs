using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Differentiable augmentation (Zhao et al., NeurIPS 2020). The discriminator never sees an original image, real or generated. It sees a shifted copy
/// with changed colours, from which a rectangle is cut out. This keeps it from memorising a small data set. The gradient reaches the generator through
/// all of these operations. The random values depend only on the sample, so all images of a sample are changed in the same way, on any shard.
/// </summary>
internal sealed class DiscriminatorAugmentation(ulong seed)
{
    private const int Numbers = 7;
    private const double LargestShift = 1.0 / 8,
        Cutout = 1.0 / 2;

    private readonly PhiloxSequence _reals = new(seed, StreamPurpose.RealVariation);
    private readonly PhiloxSequence _generated = new(seed, StreamPurpose.GeneratedVariation);

    /// <summary>Draws random augmentations for the images of some samples, to pass to <see cref="Apply"/>. The tensors are in host memory.</summary>
    /// <param name="time">Number of the batch since the start of the trial.</param>
    /// <param name="first">Position of the first sample in the global batch.</param>
    /// <param name="samples">Number of samples, which are consecutive in the batch.</param>
    public Tensor[] Draw(bool real, int time, int first, int samples, ImageSize size)
    {
        var brightness = NewTensor(1);
        var saturation = NewTensor(1);
        var contrast = NewTensor(1);
        var rows = NewTensor(size.Height);
        var columns = NewTensor(size.Width);
        var masks = NewTensor(size);
        rows.Values.Clear();
        columns.Values.Clear();
        Span<double> drawn = stackalloc double[Numbers];
        for (var i = 0; i < samples; i++)
        {
            (real ? _reals : _generated).Uniforms((uint)time, (uint)(first + i), 0, drawn);
            brightness.Values[i] = (float)(drawn[0] - 0.5);
            saturation.Values[i] = (float)(2 * drawn[1]);
            contrast.Values[i] = (float)(drawn[2] + 0.5);
            Shift(rows.Values[(i * size.Height * size.Height)..], size.Height, drawn[3]);
            Shift(columns.Values[(i * size.Width * size.Width)..], size.Width, drawn[4]);
            Mask(masks.Values.Slice(i * size.Pixels, size.Pixels), size, drawn[5], drawn[6]);
        }

        return [brightness.Tensor, saturation.Tensor, contrast.Tensor, rows.Tensor, columns.Tensor, masks.Tensor];

        HostTensor<float> NewTensor(ImageSize sides) => new(samples, 1, sides.Height, sides.Width);
    }

    /// <summary>Applies random augmentations to images.</summary>
    /// <param name="images">[rows, C, H, W].</param>
    /// <param name="drawn">The result of <see cref="Draw"/>, on the device of the images.</param>
    /// <param name="spread">Copies random values to all images that belong to the same sample of the batch: [samples, ...] to [rows, ...].</param>
    public static Tensor Apply(Tensor images, Tensor[] drawn, Func<Tensor, Tensor> spread)
    {
        var brightness = spread(drawn[0]);
        var saturation = spread(drawn[1]);
        var contrast = spread(drawn[2]);
        var x = images + brightness;
        var grey = x.mean([1], keepdim: true);
        x = ((x - grey) * saturation) + grey;
        var mean = x.mean([1, 2, 3], keepdim: true);
        x = ((x - mean) * contrast) + mean;
        return Move(x, drawn, spread);
    }

    /// <summary>Shifts images with 0/1 matrices, and cuts out the rectangle. Keeps their colours.</summary>
    /// <inheritdoc cref="Apply" path="/param"/>
    public static Tensor Move(Tensor images, Tensor[] drawn, Func<Tensor, Tensor> spread)
    {
        var rows = spread(drawn[3]);
        var columns = spread(drawn[4]);
        var masks = spread(drawn[5]);
        return Multiply(Multiply(rows, images), columns.transpose(2, 3)) * masks;

        // Don't use matmul: TorchSharp doesn't catch its errors, so a lack of memory would end the process.
        Tensor Multiply(Tensor left, Tensor right) => Flatten(left).bmm(Flatten(right)).view(images.Shape);

        Tensor Flatten(Tensor matrices) => matrices.expand(-1, images.Shape[1], -1, -1).flatten(0, 1);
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

    /// <summary>Fills a mask with ones, and with zeros in a rectangle around a random pixel. It's half as high and half as wide as the image.</summary>
    private static void Mask(Span<float> mask, ImageSize size, double x, double y)
    {
        mask.Fill(1);
        var (left, right) = Cut(size.Width, x);
        var (top, bottom) = Cut(size.Height, y);
        for (var row = top; row < bottom; row++)
        {
            mask[((row * size.Width) + left)..((row * size.Width) + right)].Clear();
        }

        static (int Start, int End) Cut(int side, double drawn)
        {
            var length = (int)(side * Cutout);
            var start = (int)(drawn * (side + 1)) - (length / 2);
            return (Math.Max(0, start), Math.Min(side, start + length));
        }
    }
}
