using System.Buffers.Binary;
using SkiaSharp;

namespace DivCo.Training.Pictures;

/// <summary>Joins PNG files into an animated one (APNG). Browsers and notebooks play it in a loop, and other programs show its first frame.</summary>
internal static class AnimatedPng
{
    /// <summary>Further frames are left out.</summary>
    private const int MostBytes = 32 << 20;

    /// <summary>The bytes of the signature and of the chunk IHDR.</summary>
    private const int HeaderBytes = 33;

    /// <summary>Browsers slow down frames that are shorter than this.</summary>
    private const int LeastMilliseconds = 11;

    /// <param name="bitmap">The first frame.</param>
    /// <param name="area">The part that changes.</param>
    /// <param name="paint">Paints the frame with this number into the bitmap.</param>
    public static byte[] Encode(SKBitmap bitmap, SKRectI area, int count, double fps, Action<int> paint)
    {
        var first = SampleGrid.Encode(bitmap);
        var milliseconds = Math.Max(LeastMilliseconds, (int)Math.Round(1000 / fps));
        var sequence = 0;
        using var frames = new MemoryStream();
        BeginFrame(bitmap.Info.Rect);
        PictureFile.WriteChunk(frames, "IDAT"u8, PictureFile.ReadPixels(first));
        var written = 1;
        for (; written < count && frames.Length < MostBytes; written++)
        {
            paint(written);
            using var part = new SKBitmap();
            bitmap.ExtractSubset(part, area);
            BeginFrame(area);
            PictureFile.WriteChunk(
                frames,
                "fdAT"u8,
                [.. Pack(sequence++), .. PictureFile.ReadPixels(SampleGrid.Encode(part))]
            );
        }

        const int Endless = 0;
        using var file = new MemoryStream();
        file.Write(first, 0, HeaderBytes);
        PictureFile.WriteChunk(file, "acTL"u8, Pack(written, Endless));
        frames.WriteTo(file);
        PictureFile.WriteChunk(file, "IEND"u8, []);
        return file.ToArray();

        void BeginFrame(SKRectI place)
        {
            const byte KeepAfterwards = 0;
            const byte Overwrite = 0;
            var delay = (milliseconds << 16) | 1000; // a fraction of two short numbers
            var numbers = Pack(sequence++, place.Width, place.Height, place.Left, place.Top, delay);
            PictureFile.WriteChunk(frames, "fcTL"u8, [.. numbers, KeepAfterwards, Overwrite]);
        }
    }

    private static byte[] Pack(params int[] numbers)
    {
        var bytes = new byte[numbers.Length * sizeof(int)];
        foreach (var (position, number) in numbers.Index())
        {
            BinaryPrimitives.WriteInt32BigEndian(bytes.AsSpan(position * sizeof(int)), number);
        }

        return bytes;
    }
}
