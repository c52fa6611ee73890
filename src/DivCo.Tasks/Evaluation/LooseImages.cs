using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Pictures;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// All images in a folder and its subfolders, as 8-bit colour images of one size, without classes or splits. A file is decoded each time it's read.
/// </summary>
public sealed class LooseImages : LabelledImages
{
    private const int LongestSide = 1024;
    private const int MeasuredFiles = 50;

    private readonly string[] _files;
    private readonly ImageForm _form;

    /// <param name="size">Size to which the images are resized. Null for the most frequent one among the first images, but at most 1,024 pixels.</param>
    /// <exception cref="DatasetException">The folder can't be read, or has no images.</exception>
    public LooseImages(string path, ImageSize? size = null)
        : base(path, channels: 3, imageSize: default, sha256: "")
    {
        var folders = new FolderTree(path).WithSubfolders().ToList();
        if (folders.Find(folder => folder.Fault is not null) is { } unreadable)
        {
            throw new DatasetException($"{unreadable.Path} {unreadable.Fault}");
        }

        _files = [.. folders.SelectMany(folder => folder.Images).Where(file => !IsOverview(file))];
        ImageSize = size ?? FindUsualSize();
        _form = new ImageForm([new PixelFormat(Channels)], ImageSize, Crop: false);

        // The hash of the files' paths and versions changes with their content.
        var versions = string.Join('\n', _files.Select(file => $"{file} {FileVersion.Of(file)}"));
        Sha256 = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(versions)));
    }

    public override int Count => _files.Length;

    public override IReadOnlyList<string> ClassNames => [Name];

    public override int Label(int index) => 0;

    private protected override void Copy(int index, Augmentation augmentation, Span<float> chw)
    {
        try
        {
            var image = _form.Prepare(ImageDecoder.Decode(ImageScan.ReadBytes(_files[index])), part: 0);
            image.CopyTo(chw, new(0, 0, image.Width, image.Height));
        }
        catch (InvalidDataException e)
        {
            throw new DatasetException($"{_files[index]} {e.Message}; remove or replace it", e);
        }
    }

    /// <summary>Returns true for the pictures in which <c>divco generate</c> shows many images together.</summary>
    private static bool IsOverview(string file) =>
        Path.GetFileName(file) is $"{ResultNames.Grid}.png" or ResultNames.Animation;

    private ImageSize FindUsualSize()
    {
        var sizes = _files
            .Take(MeasuredFiles)
            .Select(file => ImageDecoder.SizeOf(file, ImageReader.Latest))
            .OfType<(int Width, int Height)>()
            .ToList();
        if (sizes.Count == 0)
        {
            throw new DatasetException($"{Name} has no usable images; expected PNG, JPEG or WebP files");
        }

        var (width, height) = sizes.CountBy(size => size).MaxBy(size => size.Value).Key;
        var scale = Math.Min(1, (double)LongestSide / Math.Max(width, height));
        return new((int)Math.Max(1, Math.Round(height * scale)), (int)Math.Max(1, Math.Round(width * scale)));
    }
}
