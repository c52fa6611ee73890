using System.IO.Hashing;
using System.Security.Cryptography;

namespace DivCo.Formats;

/// <summary>The SHA-256 of a file, and a checksum for each of its blocks, from one pass over its bytes.</summary>
internal sealed record BlockChecksums(string Sha256, long Length, IReadOnlyList<ulong> Blocks)
{
    public const int BlockBytes = 1 << 16;

    public static BlockChecksums Compute(Stream file)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var block = new byte[BlockBytes];
        List<ulong> blocks = [];
        while (file.ReadAtLeast(block, BlockBytes, throwOnEndOfStream: false) is > 0 and var count)
        {
            hash.AppendData(block, 0, count);
            blocks.Add(XxHash3.HashToUInt64(block.AsSpan(0, count)));
        }

        return new BlockChecksums(Convert.ToHexStringLower(hash.GetHashAndReset()), file.Position, blocks);
    }
}

/// <summary>
/// A stream over a stored file that compares each block with its checksum. Readers of networks jump around in their file, and come back to it
/// hours later, so one hash at the start isn't enough. Reading throws a <see cref="StoredFileException"/> if a block has changed.
/// </summary>
internal sealed class CheckedStream(FileStream file, BlockChecksums checksums) : Stream
{
    private const int BlockBytes = BlockChecksums.BlockBytes;

    private readonly byte[] _block = new byte[BlockBytes];

    /// <summary>Number of the block in <see cref="_block"/>. Null if it has no checked one.</summary>
    private int? _loaded;

    public override bool CanRead => true;

    public override bool CanSeek => true;

    public override bool CanWrite => false;

    public override long Length => checksums.Length;

    public override long Position
    {
        get;
        set => field = value >= 0 ? value : throw new IOException("the position is before the start of the file");
    }

    public override int Read(Span<byte> buffer)
    {
        var done = 0;
        while (done < buffer.Length && Position < Length)
        {
            var rest = Load((int)(Position / BlockBytes))[(int)(Position % BlockBytes)..];
            var count = Math.Min(rest.Length, buffer.Length - done);
            rest[..count].CopyTo(buffer[done..]);
            Position += count;
            done += count;
        }

        return done;
    }

    public override int Read(byte[] buffer, int offset, int count) => Read(buffer.AsSpan(offset, count));

    public override long Seek(long offset, SeekOrigin origin) =>
        Position = origin switch
        {
            SeekOrigin.Begin => offset,
            SeekOrigin.Current => Position + offset,
            _ => Length + offset,
        };

    public override void Flush() { }

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        file.Dispose();
        base.Dispose(disposing);
    }

    private ReadOnlySpan<byte> Load(int number)
    {
        var start = (long)number * BlockBytes;
        var block = _block.AsSpan(0, (int)Math.Min(BlockBytes, Length - start));
        if (_loaded == number)
        {
            return block;
        }

        _loaded = null;
        file.Position = start;
        var count = file.ReadAtLeast(block, block.Length, throwOnEndOfStream: false);
        if (count < block.Length || XxHash3.HashToUInt64(block) != checksums.Blocks[number])
        {
            throw new StoredFileException(file.Name, $"is damaged in the {block.Length} bytes from {start} on");
        }

        _loaded = number;
        return block;
    }
}
