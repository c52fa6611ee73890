using DivCo.Api.V1;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Formats;

/// <summary>Both ends of a transfer that can continue after an interruption. transfer_service.proto describes the messages.</summary>
public static class FileTransfer
{
    private const int ChunkBytes = 1 << 20;

    private static readonly TimeSpan _chunkTimeout = TimeSpan.FromMinutes(2);

    /// <summary>Sends what the receiver lacks of a file, and waits until it has checked the file.</summary>
    /// <param name="header">Name, size and hash of the file.</param>
    /// <param name="sent">Gets the number of bytes of each chunk.</param>
    public static async Task Send(
        FileChunk header,
        Stream file,
        IAsyncStreamWriter<FileChunk> chunks,
        IAsyncStreamReader<FileRequest> requests,
        Action<int> sent,
        CancellationToken cancel
    )
    {
        var size = (long)header.Size;
        var buffer = new byte[Math.Min(header.Size, ChunkBytes)];
        var checkTimeout = TimeSpan.FromMinutes(10, seconds: size >> 20); // one more second for each MiB
        await Write(chunks, header, requests, cancel);
        while (await Next(requests, checkTimeout, cancel) is { } request && request.Offset < header.Size)
        {
            for (file.Position = (long)request.Offset; file.Position < size; )
            {
                var data = buffer.AsMemory(0, (int)Math.Min(buffer.Length, size - file.Position));
                await file.ReadExactlyAsync(data, cancel);
                await Write(chunks, new() { Data = UnsafeByteOperations.UnsafeWrap(data) }, requests, cancel);
                sent(data.Length);
            }
        }
    }

    /// <summary>Opens or creates the file for <see cref="Receive"/>.</summary>
    /// <param name="isPrivate">True for a copy of a user's files, whose permissions aren't known here.</param>
    public static FileStream OpenPart(string path, bool isPrivate)
    {
        var options = new FileStreamOptions
        {
            Mode = FileMode.OpenOrCreate,
            Access = FileAccess.ReadWrite,
            BufferSize = 0,
        };
        if (isPrivate && !OperatingSystem.IsWindows())
        {
            options.UnixCreateMode = AtomicFile.Private;
        }

        return new(path, options);
    }

    /// <summary>Completes a file that may be empty, partial or wrong, and checks it. The caller must then request the offset of its end.</summary>
    /// <param name="computeHash">Gets the content and the name of the file.</param>
    /// <param name="received">Gets the number of bytes of each chunk.</param>
    /// <exception cref="InvalidDataException">The sender's bytes are wrong. The message completes a sentence about the file.</exception>
    public static async Task Receive(
        FileChunk header,
        FileStream part,
        IAsyncStreamReader<FileChunk> chunks,
        IAsyncStreamWriter<FileRequest> requests,
        Func<Stream, string, string> computeHash,
        Action<int> received,
        CancellationToken cancel
    )
    {
        var size = (long)header.Size;
        var kept = part.Position = part.Length;
        try
        {
            if (kept < size)
            {
                await Write(requests, new() { Offset = (ulong)kept }, chunks, cancel);
            }

            while (part.Position < size)
            {
                var data = (await Next(chunks, _chunkTimeout, cancel)).Data;
                if (data.IsEmpty || data.Length > size - part.Position)
                {
                    throw new RpcException(
                        new(StatusCode.OutOfRange, $"a chunk is empty or exceeds the announced {size} bytes")
                    );
                }

                await part.WriteAsync(data.Memory, cancel);
                received(data.Length);
            }

            part.Flush(flushToDisk: true);
            if (await Task.Run(() => computeHash(part, header.File), cancel) is var found && found != header.Sha256)
            {
                throw new InvalidDataException($"has SHA-256 {found} instead of {header.Sha256}");
            }
        }
        catch (InvalidDataException) when (kept > 0)
        {
            part.SetLength(0);
            await Receive(header, part, chunks, requests, computeHash, received, cancel);
        }
    }

    /// <summary>Writes a message. If that fails, throws the status of the call, which only its other stream has.</summary>
    public static async Task Write<T, TAnswer>(
        IAsyncStreamWriter<T> stream,
        T message,
        IAsyncStreamReader<TAnswer> answers,
        CancellationToken cancel
    )
    {
        try
        {
            await stream.WriteAsync(message, cancel);
        }
        catch (Exception e) when (e is IOException or RpcException)
        {
            await Next(answers, _chunkTimeout, cancel);
            throw;
        }
    }

    /// <summary>Returns the next message.</summary>
    /// <exception cref="RpcException">The stream has ended, or stays silent.</exception>
    public static async Task<T> Next<T>(IAsyncStreamReader<T> stream, TimeSpan timeout, CancellationToken cancel)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        limit.CancelAfter(timeout);
        try
        {
            return await stream.MoveNext(limit.Token)
                ? stream.Current
                : throw new RpcException(new(StatusCode.OutOfRange, "the transfer ended too early"));
        }
        catch (Exception) when (limit.IsCancellationRequested && !cancel.IsCancellationRequested)
        {
            throw new RpcException(
                new(StatusCode.DeadlineExceeded, $"nothing arrived for {timeout.TotalMinutes:0} minutes")
            );
        }
    }
}
