using System.Text.Json.Nodes;
using Microsoft.ML.OnnxRuntime.Tensors;
using SkiaSharp;

namespace ImageService;

/// <summary>Prepares an input as the training did, which <c>input</c> in model.json describes. It ignores a JPEG's orientation.</summary>
/// <param name="Crops">True to take the largest middle part with the model's proportions.</param>
internal sealed record InputFormat(int Channels, int Height, int Width, bool Crops)
{
    public const int MaxSide = 4096;

    public static InputFormat Read(JsonNode model) =>
        (model["input"], (int?)model["input_channels"]) is ({ } input, int channels and (1 or 3))
        && (string?)input["resize"] == "bicubic"
            ? new(channels, (int)input["size"]![0]!, (int)input["size"]![1]!, (string?)input["crop"] == "center")
            : throw new ArgumentException(
                $"expected a model whose inputs are resized grey or RGB images, found {model}"
            );

    /// <summary>Returns [1, channels, height, width], with values in [-1, 1]. Null if the file is no image, or too large.</summary>
    public DenseTensor<float>? Prepare(byte[] file)
    {
        using var codec = SKCodec.Create(new SKMemoryStream(file));
        using var image = codec is { Info: { Width: <= MaxSide, Height: <= MaxSide } } ? SKBitmap.Decode(codec) : null;
        if (image is null)
        {
            return null;
        }

        var pixels = image.Pixels;
        var columns = Weigh(image.Width, Crops ? image.Height * Width / Height : image.Width, Width);
        var rows = Weigh(image.Height, Crops ? image.Width * Height / Width : image.Height, Height);
        var result = new DenseTensor<float>([1, Channels, Height, Width]);
        for (var channel = 0; channel < Channels; channel++)
        {
            var lines = pixels
                .Chunk(image.Width)
                .Select(line => Resize(columns, x => GetLevel(line[x], channel)))
                .ToArray();
            for (var x = 0; x < Width; x++)
            {
                foreach (var (y, level) in Resize(rows, row => lines[row][x]).Index())
                {
                    result[0, channel, y, x] = (float)((level / 127.5) - 1);
                }
            }
        }

        return result;
    }

    /// <summary>Returns the pixels that each new pixel is mixed from, as in Pillow's BICUBIC. The filter widens when it shrinks an image.</summary>
    /// <param name="part">Length of the middle part that is resized.</param>
    private static (int Pixel, double Weight)[][] Weigh(int length, int part, int size)
    {
        part = Math.Clamp(part, 1, length);
        var scale = (double)part / size;
        return
        [
            .. from index in Enumerable.Range(0, size)
            let weights = from pixel in Enumerable.Range(0, part)
            let distance = Math.Abs(pixel + 0.5 - ((index + 0.5) * scale)) / Math.Max(scale, 1)
            where distance < 2
            select (pixel + ((length - part) / 2), Cubic(distance))
            select weights.ToArray(),
        ];

        static double Cubic(double x) =>
            x < 1 ? (((1.5 * x) - 2.5) * x * x) + 1 : (((((-0.5 * x) + 2.5) * x) - 4) * x) + 2;
    }

    private static double[] Resize((int Pixel, double Weight)[][] filters, Func<int, double> levelAt) =>
        Array.ConvertAll(filters, filter =>
            Math.Clamp(
                Math.Round(filter.Sum(one => one.Weight * levelAt(one.Pixel)) / filter.Sum(one => one.Weight)),
                0,
                255
            )
        );

    /// <summary>Returns one channel of a pixel on a white background.</summary>
    private double GetLevel(SKColor pixel, int channel)
    {
        ReadOnlySpan<byte> rgb = [pixel.Red, pixel.Green, pixel.Blue];
        var level = Channels == 3 ? rgb[channel] : (0.299 * rgb[0]) + (0.587 * rgb[1]) + (0.114 * rgb[2]);
        return 255 - ((255 - level) * pixel.Alpha / 255);
    }
}
