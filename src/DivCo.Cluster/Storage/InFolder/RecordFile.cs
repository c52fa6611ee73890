using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace DivCo.Cluster.Storage;

/// <summary>
/// File format of one version of a record: the line "divco-record 1 VERSION value|deleted LENGTH SHA256", then the value. The checksum covers the
/// value and the first words of the line, so it reveals files that were truncated, modified or renamed.
/// </summary>
internal static class RecordFile
{
    private const string Magic = "divco-record 1";
    private const int MaxHeaderBytes = 160;

    /// <summary>Writes a new file and flushes it to disk. A null value marks the record as deleted.</summary>
    public static void Write(string path, long version, byte[]? value)
    {
        var headerText = FormatHeader(version, value);
        var header = Encoding.ASCII.GetBytes($"{headerText} {Checksum(headerText, value)}\n");
        using var file = File.OpenHandle(
            path,
            FileMode.CreateNew,
            FileAccess.Write,
            FileShare.ReadWrite | FileShare.Delete
        );
        RandomAccess.Write(file, header, 0);
        RandomAccess.Write(file, value, header.Length);
        RandomAccess.FlushToDisk(file);
    }

    /// <summary>Reads one version of a record. Null if the file doesn't exist.</summary>
    /// <exception cref="FolderStoreException">The file is damaged or too large; the message names the file.</exception>
    public static FolderRecord? TryRead(string path, long version, int maxValueBytes)
    {
        byte[] bytes;
        try
        {
            var length = new FileInfo(path).Length;
            bytes =
                length <= maxValueBytes + MaxHeaderBytes
                    ? File.ReadAllBytes(path)
                    : throw Damaged(path, $"it has {length} bytes, but at most {maxValueBytes} are allowed");
        }
        catch (Exception gone) when (gone is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }

        var end = Array.IndexOf(bytes, (byte)'\n', 0, Math.Min(bytes.Length, MaxHeaderBytes));
        var headerText = end < 0 ? [] : Encoding.ASCII.GetString(bytes, 0, end).Split(' ');
        if (headerText.Length != 6 || $"{headerText[0]} {headerText[1]}" != Magic)
        {
            throw Damaged(path, "it does not start with a record header");
        }

        var value = headerText[3] == "deleted" ? null : bytes[(end + 1)..];
        var expected = FormatHeader(version, value);
        return string.Join(' ', headerText[..5]) == expected && headerText[5] == Checksum(expected, value)
            ? new FolderRecord(version, value)
            : throw Damaged(path, "its content does not match its header and checksum");
    }

    private static string FormatHeader(long version, byte[]? value) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{Magic} {version} {(value is null ? "deleted" : "value")} {value?.Length ?? 0}"
        );

    private static string Checksum(string headerText, byte[]? value)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData(Encoding.ASCII.GetBytes(headerText));
        hash.AppendData(value ?? []);
        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }

    private static FolderStoreException Damaged(string path, string reason) =>
        new(
            $"The record file '{path}' is damaged: {reason}. Restore it from a backup, or delete it to return to the previous version."
        );
}
