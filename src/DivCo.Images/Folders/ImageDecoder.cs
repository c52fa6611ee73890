using System.Buffers;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Text;
using DivCo.Sweeps.Settings;
using Sdcb.SimdCodecs.Png;
using SkiaSharp;

namespace DivCo.Images.Folders;

/// <summary>
/// Decoder for PNG, JPEG and WebP. The same bytes always give the same pixels, because colour profiles are ignored. Transparent pixels are blended
/// with white, and the orientation is applied. The size in the file's header is checked against the <see cref="ImageReader"/>'s limits before memory is
/// allocated.
/// </summary>
internal static class ImageDecoder
{
    /// <summary>The fault of a PNG file with 16 bits. Dropping 8 of them can turn a scan black.</summary>
    public const string TooManyBits =
        $"has 16 bits per value, but divco reads only 8; convert it, {FileKinds.OrDataset}";

    private const int PngDepth = 24, // positions in the header
        PngColourType = 25,
        Palette = 3;

    /// <summary>An image with more pixels may take gigabytes while it's decoded, so only one thread at a time does that.</summary>
    private const int ManyPixels = 1 << 26;

    private static readonly Lock _decodingMany = new();

    /// <summary>Decodes a file with the channels that a format needs. The result still has to be converted to it.</summary>
    /// <inheritdoc cref="Decode(byte[], ImageReader, ArrayPool{byte})"/>
    public static Pixels Decode(byte[] file, PixelFormat format, ImageReader reader, ArrayPool<byte>? pool = null) =>
        format.IsPhoto
            ? Decode(file, reader, pool)
            : DecodeExactly(file, format.Channels is 2 or 4, format is { Labels: not null, HasColours: false }, reader);

    /// <summary>Decodes a file with the values that it stores. Skia can't do that for PNG, so another library does.</summary>
    /// <param name="keepsAlpha">True to return the transparency of a PNG as its last channel.</param>
    /// <param name="keepsIndices">True to return the indices of a PNG with a palette, instead of their colours.</param>
    /// <exception cref="InvalidDataException">The bytes aren't a usable image. The message says why.</exception>
    public static Pixels DecodeExactly(byte[] file, bool keepsAlpha, bool keepsIndices, ImageReader reader)
    {
        var lean = LeanImage.Create(file, reader);
        using var codec = Open(lean.Bytes, reader);
        if (
            codec.EncodedFormat != SKEncodedImageFormat.Png
            || file[PngColourType] switch
            {
                Palette => !keepsIndices,
                4 or 6 => !keepsAlpha,
                _ => true,
            }
        )
        {
            return Decode(file, reader);
        }

        var png = PngReader.TryDecode(lean.Bytes, out var read)
            ? read
            : throw new InvalidDataException("is damaged or cut off");
        var samples = png.Pixels;
        var channels = png.SamplesPerPixel;
        var plane = png.Width * png.Height;
        var origin = FindOrigin(codec, new MemoryStream(lean.Bytes), lean.Orientation, reader);
        var upright = new Upright(png.Width, png.Height, origin);
        var image = Pixels.Create(new(upright.Height, upright.Width), new(channels), i =>
            samples[(upright.FindStored(i % plane) * channels) + (i / plane)]
        );
        return image with { IsIndexed = png.ColorType == Palette };
    }

    /// <summary>Decodes a file as a photo: grey or in colour.</summary>
    /// <param name="reader">Null for the latest.</param>
    /// <param name="pool">Provides the array of a photo's levels. Null for a new array.</param>
    /// <exception cref="InvalidDataException">The bytes aren't a usable image. The message says why.</exception>
    public static Pixels Decode(byte[] file, ImageReader? reader = null, ArrayPool<byte>? pool = null)
    {
        reader ??= ImageReader.Latest;
        (file, var inXmp) = LeanImage.Create(file, reader);
        using var codec = Open(file, reader);
        var origin = FindOrigin(codec, new MemoryStream(file), inXmp, reader);
        if (codec.Info.Width * codec.Info.Height <= ManyPixels)
        {
            return ReadPixels(file, codec, origin, pool);
        }

        lock (_decodingMany)
        {
            return ReadPixels(file, codec, origin, pool);
        }
    }

    private static Pixels ReadPixels(byte[] file, SKCodec codec, SKEncodedOrigin origin, ArrayPool<byte>? pool)
    {
        var width = codec.Info.Width;
        var height = codec.Info.Height;
        var channels = codec.EncodedFormat switch
        {
            SKEncodedImageFormat.Png when file[PngColourType] is 0 or 4 => 1, // Skia reports some grey images as colour
            SKEncodedImageFormat.Jpeg when codec.Info.ColorType == SKColorType.Gray8 => 1,
            _ => 3,
        };
        using var bitmap = new SKBitmap(new SKImageInfo(width, height, SKColorType.Rgba8888, SKAlphaType.Unpremul));
        var result = codec.GetPixels(bitmap.Info, bitmap.GetPixels());
        return result == SKCodecResult.Success
            ? Planes(bitmap.GetPixelSpan(), width, height, channels, origin, pool) with
            {
                IsAnimated = codec.FrameCount > 1,
            }
            : throw new InvalidDataException(
                DescribeDeepJpeg(file)
                    ?? (result == SKCodecResult.IncompleteInput ? "is cut off" : $"is damaged ({result})")
            );
    }

    /// <summary>
    /// Reads an image's width and height from the file's header, and swaps them if the EXIF orientation turns the image on its side. Null if the file
    /// isn't an image.
    /// </summary>
    public static (int Width, int Height)? SizeOf(string path, ImageReader reader)
    {
        if (HasLongMetadata(path, reader))
        {
            var (bytes, inXmp) = LeanImage.Create(File.ReadAllBytes(path), reader);
            using var data = SKData.CreateCopy(bytes);
            using var ofLean = SKCodec.Create(data);
            return ofLean is null ? null : Measure(ofLean, new MemoryStream(bytes), inXmp);
        }

        using var codec = SKCodec.Create(path);
        if (codec is null)
        {
            return null;
        }

        using var file = File.OpenRead(path);
        return Measure(codec, file, inXmp: null);

        (int, int) Measure(SKCodec header, Stream content, SKEncodedOrigin? inXmp)
        {
            var upright = new Upright(
                header.Info.Width,
                header.Info.Height,
                FindOrigin(header, content, inXmp, reader)
            );
            return (upright.Width, upright.Height);
        }
    }

    /// <summary>Returns true if the header of a file says that it's a PNG with 16 bits.</summary>
    public static bool HasTooManyBits(string path)
    {
        using var file = File.OpenHandle(path);
        Span<byte> header = stackalloc byte[PngDepth + 1];
        return HasTooManyBits(header[..RandomAccess.Read(file, header, 0)]);
    }

    private static bool HasTooManyBits(ReadOnlySpan<byte> file) =>
        file.Length > PngDepth && file[1..].StartsWith("PNG"u8) && file[PngDepth] == 16;

    /// <summary>Returns false for a file that can't be read, or is too large to be.</summary>
    private static bool HasLongMetadata(string path, ImageReader reader)
    {
        try
        {
            using var file = File.OpenRead(path);
            return reader.SkipsLongMetadata
                && file.Length <= reader.MaxFileBytes
                && MetadataBlocks.FindLong(file).Count > 0;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    /// <summary>Reads the header of a file, and checks its format and size.</summary>
    private static SKCodec Open(byte[] file, ImageReader reader)
    {
        if (HasTooManyBits(file))
        {
            throw new InvalidDataException(TooManyBits);
        }

        using var data = SKData.CreateCopy(file);
        var codec = SKCodec.Create(data)
            ?? throw new InvalidDataException(DescribeDeepJpeg(file) ?? DescribeUnsupported(file));
        var format = codec.EncodedFormat;
        var width = codec.Info.Width;
        var height = codec.Info.Height;
        var isKnown = format is SKEncodedImageFormat.Png or SKEncodedImageFormat.Jpeg or SKEncodedImageFormat.Webp;
        var fits =
            Math.Max(width, height) <= reader.MaxSide
            && width > 0
            && height > 0
            && (long)width * height <= reader.MaxPixels;
        if (isKnown && fits)
        {
            return codec;
        }

        codec.Dispose();
        throw new InvalidDataException(
            isKnown
                ? $"has {width} x {height} pixels; at most {reader.MaxSide} per side and {reader.MaxPixels} in total are allowed"
                : $"is {format}, not PNG, JPEG or WebP"
        );
    }

    /// <summary>Describes a file that is named like an image but isn't one.</summary>
    private static string DescribeUnsupported(byte[] file)
    {
        var start = Encoding.UTF8.GetString(file.AsSpan(0, Math.Min(file.Length, 200))).TrimStart();
        return start switch
        {
            _ when start.StartsWith("version https://git-lfs", StringComparison.Ordinal) =>
                "is a Git LFS pointer, not the image itself: run 'git lfs pull' in its repository",
            _ when start.Contains("/annex/objects/", StringComparison.Ordinal) =>
                "is a git-annex pointer, not the image itself: run 'git annex get' in its repository",
            _ when start.StartsWith('<') => "is a web page or another text, not an image: download it again",
            _ when FileSignature.Identify(file) is { } format =>
                $"is {format}, despite its name; convert it to JPEG or PNG, {FileKinds.OrDataset}",
            _ => "is not an image",
        };
    }

    /// <summary>Returns the fault of a JPEG file with 12 or 16 bits, as medical devices write it. Null for any other file.</summary>
    private static string? DescribeDeepJpeg(byte[] file) =>
        ImageMetadata.FindJpegBits(new MemoryStream(file)) is > 8 and var bits
            ? $"is a JPEG with {bits} bits per value, but divco reads only 8; convert it, {FileKinds.OrDataset}"
            : null;

    /// <param name="inXmp">The orientation in the metadata that were removed from the file.</param>
    private static SKEncodedOrigin FindOrigin(SKCodec codec, Stream file, SKEncodedOrigin? inXmp, ImageReader reader) =>
        (reader.ReadsAllOrientations ? ImageMetadata.FindOrientation(file) : null) ?? inXmp ?? codec.EncodedOrigin;

    /// <summary>Converts RGBA pixels to one plane for each channel, and rotates or mirrors the image as its EXIF orientation says.</summary>
    private static Pixels Planes(
        Span<byte> rgba,
        int width,
        int height,
        int channels,
        SKEncodedOrigin origin,
        ArrayPool<byte>? pool
    )
    {
        const uint Opaque = 0xFF000000;
        var pixels = MemoryMarshal.Cast<byte, uint>(rgba);
        var onWhite = pixels.ContainsAnyInRange(0u, Opaque - 1) && LayOnWhite(rgba, channels);
        if (origin != SKEncodedOrigin.TopLeft)
        {
            var upright = new Upright(width, height, origin);
            pixels = upright.Turn(pixels);
            (width, height) = (upright.Width, upright.Height);
        }

        var levels = pool?.Rent(channels * pixels.Length) ?? new byte[channels * pixels.Length];
        for (var channel = 0; channel < channels; channel++)
        {
            CopyChannel(pixels, 8 * channel, levels.AsSpan(channel * pixels.Length, pixels.Length));
        }

        var used = new ArraySegment<byte>(levels, 0, channels * pixels.Length);
        return new Pixels(width, height, new PixelFormat(channels), used) { OnWhite = onWhite };
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void CopyChannel(ReadOnlySpan<uint> pixels, int shift, Span<byte> plane)
    {
        var vectors = MemoryMarshal.Cast<uint, Vector<uint>>(pixels);
        var narrow = MemoryMarshal.Cast<byte, Vector<byte>>(plane);
        for (var i = 0; i < narrow.Length; i++)
        {
            var four = vectors.Slice(4 * i, 4);
            narrow[i] = Vector.Narrow(
                Vector.Narrow(four[0] >> shift, four[1] >> shift),
                Vector.Narrow(four[2] >> shift, four[3] >> shift)
            );
        }

        for (var i = narrow.Length * Vector<byte>.Count; i < plane.Length; i++)
        {
            plane[i] = (byte)(pixels[i] >> shift);
        }
    }

    /// <summary>Blends the first channels of all pixels with white. Returns true if that changes a level.</summary>
    private static bool LayOnWhite(Span<byte> rgba, int channels)
    {
        var isChanged = false;
        for (var pixel = 0; pixel < rgba.Length; pixel += 4)
        {
            foreach (ref var level in rgba.Slice(pixel, channels))
            {
                var blended = OnWhite(level, alpha: rgba[pixel + 3]);
                isChanged |= blended != level;
                level = blended;
            }
        }

        return isChanged;
    }

    /// <summary>Blends one channel of a pixel with white, because the hidden colours of transparent pixels are usually noise.</summary>
    private static byte OnWhite(byte level, byte alpha) =>
        alpha == byte.MaxValue
            ? level
            : (byte)(
                ((level * alpha) + (byte.MaxValue * (byte.MaxValue - alpha)) + (byte.MaxValue / 2)) / byte.MaxValue
            );
}
