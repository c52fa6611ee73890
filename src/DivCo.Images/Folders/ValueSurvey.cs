using System.Text.Json.Serialization;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The channels, labels and shapes that images have before training changes them. Warnings and the proposals of <c>divco init</c> come from it.</summary>
/// <param name="Format">The format in which training reads the images.</param>
/// <param name="Channels">The most channels that an image has, including transparency. 0 if no image could be read.</param>
/// <param name="Translucent">Share of the pixels whose second or fourth channel is neither transparent nor opaque.</param>
/// <param name="Labels">The numbers or colours of the images, if they look like label maps. Otherwise null.</param>
public sealed record ValueSurvey(PixelFormat Format, int Channels, double Translucent, IReadOnlyList<string>? Labels)
{
    private const int Files = 24;
    private const int MostSide = 1024;

    /// <summary>More values than this are taken for the shades of a drawing.</summary>
    private const int MostLabels = 200;

    /// <summary>Mean of width divided by height.</summary>
    public double Aspect { get; init; } = 1;

    /// <summary>The shortest side of the images, in pixels.</summary>
    public int ShortestSide { get; init; } = int.MaxValue;

    public bool HasOneSize { get; init; }

    /// <summary>Share of the values that nearly equal the one before. It's high for drawings and label maps, even in JPEG files.</summary>
    public double Smooth { get; init; }

    /// <summary>True if a channel that would be read as transparency looks like data, such as infrared.</summary>
    [JsonIgnore]
    public bool HasExtraBand => Translucent > 0.5;

    /// <param name="isComplete">True to read all pixels of all samples. False to read the middle of a few, from all over the data set.</param>
    /// <param name="read">Returns an image, given the number of its sample and its position in the sample.</param>
    internal static ValueSurvey[] Create(
        IReadOnlyList<PixelFormat> formats,
        int samples,
        bool isComplete,
        Func<int, int, Pixels> read
    )
    {
        var count = isComplete ? samples : Math.Min(samples, Files);
        return
        [
            .. from part in Enumerable.Range(0, formats.Count)
            let images = ImageScan.InParallel("checking values", count, perCore: 4, i => TryMeasure(i, part))
            select Combine(formats[part], [.. images.OfType<Measure>()]),
        ];

        Measure? TryMeasure(int i, int part)
        {
            try
            {
                var image = read((int)((long)i * samples / count), part);
                var middle = new ImageSize(Math.Min(image.Height, MostSide), Math.Min(image.Width, MostSide));
                var seen = isComplete ? image : image.Window(Augmentation.None.Window(image.Size, middle));
                return Measure.Of(seen) with { Size = image.Size };
            }
            catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
            {
                return null; // the report names unusable files
            }
        }
    }

    private static ValueSurvey Combine(PixelFormat format, List<Measure> images)
    {
        if (images.Count == 0)
        {
            return new(format, Channels: 0, Translucent: 0, Labels: null);
        }

        // Label maps have flat areas of few values, and the same values in many images. A black and white mask is fine as an image.
        var values = images.SelectMany(image => image.Values).Distinct().Order().ToList();
        var isColour = images[0].Channels == 3;
        var areLabels =
            values is { Count: >= 2 and <= MostLabels } and not [0, 0xFF or 0xFFFFFF]
            && images.TrueForAll(image => image.Values.Length > 0 && image.Channels == images[0].Channels)
            && images.Average(image => image.Flat) > 0.75
            && images.Sum(image => image.Values.Length) > 2.5 * values.Count;
        return new(
            format,
            images.Max(image => image.IsIndexed ? 3 : image.Channels),
            images.Average(image => image.Translucent),
            areLabels ? values.ConvertAll(value => isColour ? $"#{value:x6}" : $"{value}") : null
        )
        {
            Aspect = images.Average(image => (double)image.Size.Width / image.Size.Height),
            Smooth = images.Average(image => image.Smooth),
            ShortestSide = images.Min(image => image.Size.Shorter),
            HasOneSize = images.TrueForAll(image => image.Size == images[0].Size),
        };
    }

    /// <param name="Flat">Share of the pixels that equal the one before.</param>
    /// <param name="Values">The different numbers or colours. Empty if the image can't be a label map.</param>
    private sealed record Measure(
        int Channels,
        double Translucent,
        double Flat,
        double Smooth,
        int[] Values,
        bool IsIndexed,
        ImageSize Size
    )
    {
        public static Measure Of(Pixels image)
        {
            // Many programs write an alpha channel that is opaque everywhere. It says nothing about the values.
            var levels = image.Levels;
            var plane = image.Size.Pixels;
            var mayHaveAlpha = image.Channels is 2 or 4;
            var alpha = mayHaveAlpha ? levels[^plane..] : ArraySegment<byte>.Empty;
            var channels = image.Channels - (mayHaveAlpha && alpha.All(value => value == byte.MaxValue) ? 1 : 0);

            var values = new HashSet<int>();
            var flat = 0;
            var last = -1;
            var mayHaveLabels = channels is 1 or 3;
            for (var i = 0; mayHaveLabels && i < plane && values.Count <= MostLabels; i++)
            {
                var value = 0;
                for (var channel = 0; channel < channels; channel++)
                {
                    value = (value << 8) + levels[(channel * plane) + i];
                }

                flat += value == last ? 1 : 0;
                values.Add(last = value);
            }

            var smooth = Enumerable.Range(1, plane - 1).Count(i => Math.Abs(levels[i] - levels[i - 1]) < 4);
            return new(
                channels,
                (double)alpha.Count(value => value > 0 && value < byte.MaxValue) / plane,
                (double)flat / plane,
                (double)smooth / plane,
                values.Count <= MostLabels ? [.. values] : [],
                image.IsIndexed,
                image.Size
            );
        }
    }
}
