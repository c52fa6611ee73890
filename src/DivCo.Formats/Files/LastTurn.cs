using System.Buffers.Text;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Formats;

/// <summary>The number with which the last line of a sweep's decisions.jsonl begins. Reading it doesn't take longer as the file grows.</summary>
internal static class LastTurn
{
    private const int BlockBytes = 8192;

    private static ReadOnlySpan<byte> Prefix => """{"turn":"""u8;

    /// <returns>Null if the file can't be read, or if its last line is damaged or has only just begun.</returns>
    public static long? Read(string path)
    {
        try
        {
            using var file = File.OpenHandle(
                FolderBounds.RequireRegular(path),
                share: FileShare.ReadWrite | FileShare.Delete
            );
            Span<byte> start = stackalloc byte[32];
            start = start[..RandomAccess.Read(file, start, FindLastLine(file))];
            return start.StartsWith(Prefix) ? ParseNumber(start[Prefix.Length..]) : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static long? ParseNumber(ReadOnlySpan<byte> text) =>
        Utf8Parser.TryParse(text, out long number, out var length) && text[length..].StartsWith((byte)',')
            ? number
            : null;

    private static long FindLastLine(SafeFileHandle file)
    {
        Span<byte> block = stackalloc byte[BlockBytes];
        for (var end = RandomAccess.GetLength(file) - 1; end > 0; end -= BlockBytes)
        {
            var offset = Math.Max(0, end - BlockBytes);
            var length = RandomAccess.Read(file, block[..(int)(end - offset)], offset);
            if (block[..length].LastIndexOf((byte)'\n') is >= 0 and var newline)
            {
                return offset + newline + 1;
            }
        }

        return 0;
    }
}
