using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using DivCo.Protocol.V1;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cluster.Results;

/// <summary>File transfers in chunks, with a hash that lets the client verify each file.</summary>
internal static class FileStreaming
{
    private const int ChunkBytes = 1 << 20;

    /// <summary>Opens a file for reading, while other processes can still delete, rename or extend it.</summary>
    public static FileStream Open(string path) =>
        new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);

    /// <summary>Reads a stream up to its current length, because other processes may append to it at the same time. Then closes it.</summary>
    /// <param name="path">Path of the file. The chunks have only its last part.</param>
    public static async IAsyncEnumerable<FileChunk> Read(
        string path,
        Stream file,
        [EnumeratorCancellation] CancellationToken cancellation
    )
    {
        await using var _ = file;
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var (length, buffer) = (file.Length, new byte[ChunkBytes]);
        while (file.Position < length)
        {
            hash.AppendData(buffer, 0, await ReadChunk());
        }

        var sha256 = Convert.ToHexStringLower(hash.GetHashAndReset());
        file.Position = 0;
        do
        {
            yield return new FileChunk
            {
                File = Path.GetFileName(path),
                Size = (ulong)length,
                Sha256 = sha256,
                Data = ByteString.CopyFrom(buffer, 0, await ReadChunk()),
            };
        } while (file.Position < length);

        async Task<int> ReadChunk()
        {
            var wanted = (int)Math.Min(buffer.Length, length - file.Position);
            await file.ReadExactlyAsync(buffer.AsMemory(0, wanted), cancellation);
            return wanted;
        }
    }

    public static async Task WriteAll<T>(
        this IServerStreamWriter<T> stream,
        IAsyncEnumerable<T> messages,
        CancellationToken cancellation
    )
    {
        await foreach (var message in messages)
        {
            await stream.WriteAsync(message, cancellation);
        }
    }
}
