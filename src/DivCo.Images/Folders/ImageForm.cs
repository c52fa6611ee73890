using System.Drawing;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>Settings that turn the images of a folder into those from which training crops its windows.</summary>
/// <param name="Formats">Format of each image of a sample: the input before the target.</param>
/// <param name="Size">Size after resizing. Null if images keep their own.</param>
/// <param name="Crop">True to resize the largest middle part that has the proportions of the size. False to resize all, which can distort it.</param>
internal sealed record ImageForm(IReadOnlyList<PixelFormat> Formats, ImageSize? Size, bool Crop)
{
    /// <summary>True if each file has the two images of a pair side by side.</summary>
    public bool IsSideBySide { get; init; }

    /// <summary>True if the input is the right half of such a file.</summary>
    public bool IsInputRight { get; private init; }

    public ImageReader Reader { get; private init; } = ImageReader.Latest;

    /// <param name="packed">The formats in a pack. Null for image files, which are converted to what the trial needs.</param>
    /// <exception cref="DatasetException">The settings contradict each other or the pack.</exception>
    public static ImageForm For(DatasetRequest request, bool crop, IReadOnlyList<PixelFormat>? packed = null)
    {
        var size = request.ImageSize;
        var load = request.LoadSize ?? request.ImageSize;
        if (!load.Covers(size))
        {
            throw new DatasetException(
                $"dataset.load_size is {load.Setting}, but images can't be smaller than model.image_size ({size.Setting}); set it to at least {size.Setting}."
            );
        }

        var isPair = packed is null ? request.Kind == DatasetKind.ImagePairs : packed.Count == 2;
        (string Prefix, int Channels, PixelFormat? Format) image = ("", request.Channels, request.Format),
            input = ("input_", request.InputChannels, request.InputFormat);
        var parts = isPair ? new[] { input, image } : [image];

        // Resize test images straight to the model's size. Cropping them as in training would cut off their borders.
        load = request.Split == Split.Test ? size : load;
        return new(
            [.. parts.Select((part, i) => ChooseFormat(part.Prefix, part.Channels, part.Format, packed?[i]))],
            request.HasPatches ? default(ImageSize?) : load,
            crop
        )
        {
            IsInputRight = request.Patterns.InputHalf == ImagePatterns.Right,
            Reader = request.Reader,
        };
    }

    /// <summary>Returns 0 if an image of a pair is the left half of its file, and 1 if it's the right one.</summary>
    public int HalfOf(int part) => IsInputRight ? 1 - part : part;

    /// <summary>Returns the part of an image that is resized.</summary>
    public Rectangle FindWindow(ImageSize image)
    {
        var (width, height) =
            Crop && Size is { } size
                ? (
                    Math.Clamp(image.Height * size.Width / size.Height, 1, image.Width),
                    Math.Clamp(image.Width * size.Height / size.Width, 1, image.Height)
                )
                : (image.Width, image.Height);
        return new((image.Width - width) / 2, (image.Height - height) / 2, width, height);
    }

    /// <summary>Returns true if resizing changes the proportions of an image.</summary>
    public bool IsSqueezed(ImageSize image) =>
        !Crop && Size is { } size && image.Width * size.Height != image.Height * size.Width;

    /// <summary>Returns the share of an image's area that training never sees.</summary>
    public double MeasureUnseen(ImageSize image)
    {
        var window = FindWindow(image);
        return 1 - ((double)window.Width * window.Height / image.Pixels);
    }

    /// <summary>Returns one image of a sample: cropped, converted and resized.</summary>
    /// <exception cref="InvalidDataException">The image doesn't fit the settings. The message completes a sentence about its file.</exception>
    public Pixels Prepare(Pixels image, int part)
    {
        if (IsSideBySide && image.Width % 2 != 0)
        {
            throw new InvalidDataException(
                $"is not a pair A|B: {image.Width} x {image.Height} can't be split into two images of the same width"
            );
        }

        var format = Formats[part];
        var width = IsSideBySide ? image.Width / 2 : image.Width;
        var window = FindWindow(new(image.Height, width));
        window.Offset(HalfOf(part) * (image.Width - width), 0);
        var size = Size ?? new(window.Height, window.Width);
        if (format.IsPhoto && image.Format.IsPhoto)
        {
            return BicubicResize.Apply(image.WithChannels(format.Channels), size, window);
        }

        var converted = image.Window(window).ConvertTo(format);
        return format.Labels is null ? BicubicResize.Apply(converted, size) : converted.ResizeNearest(size);
    }

    public override string ToString() =>
        $"{string.Join(" and ", Formats)}, {DescribeSize()}{(Crop ? ", middle part" : "")}";

    private string DescribeSize() => Size?.ToString() ?? "original size";

    /// <param name="prefix">Start of the names of this image's fields.</param>
    private static PixelFormat ChooseFormat(string prefix, int channels, PixelFormat? wanted, PixelFormat? packed)
    {
        var format = wanted ?? new(channels);
        var field = $"model.{prefix}channels";
        var has = format.ModelChannels;
        var problem = format switch
        {
            { Labels: not null } when has != channels =>
                $"{field} is {channels}, but each of the {has} labels needs a channel; set {field}: {has}",
            { Channels: > PixelFormat.MaxChannels } =>
                $"{field} is {channels}, but image files have 1 to {PixelFormat.MaxChannels} channels; use fewer, list labels in dataset.{prefix}label_map, {FileKinds.OrDataset}",
            _ when packed is not null && packed != format =>
                $"dataset.path: expected a pack with {format}, found {packed}",
            _ => null,
        };
        return problem is null ? format : throw new DatasetException($"{problem}.");
    }
}
