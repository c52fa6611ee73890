using System.Security.Cryptography;
using DivCo.Cluster.Commands;
using DivCo.Cluster.Options;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>
/// The gRPC service that receives networks exported from PyTorch. Each network is first tested in a separate process, because libtorch aborts the
/// process if it can't compile the network. After the test, the file is stored under its SHA-256.
/// </summary>
internal sealed class NetworkService(ServerOptions options) : Protocol.V1.NetworkService.NetworkServiceBase
{
    private const ulong MaxBytes = NetworkFields.MaxFileBytes;

    public override async Task<UploadedNetwork> Upload(
        IAsyncStreamReader<FileChunk> requestStream,
        ServerCallContext context
    )
    {
        var cancel = context.CancellationToken;
        if (!await requestStream.MoveNext(cancel))
        {
            throw Refused("no file was sent");
        }

        var first = requestStream.Current;
        var (name, size, sha256) = (first.File, first.Size, first.Sha256);
        if (size is 0 or > MaxBytes || !NetworkFields.IsHash(sha256))
        {
            throw Refused(
                $"cannot accept the file of {size} bytes: it must have a valid SHA-256 and at most {MaxBytes >> 20} MiB"
            );
        }

        var path = options.NetworkFile(sha256);
        var partial = $"{path}.{Guid.NewGuid():N}.partial";
        try
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            await Receive(requestStream, partial, size, sha256, cancel);
            if (!File.Exists(path))
            {
                var (problem, _) = await NetworkChecks.Run(() => NetworkTest.RunAsync(partial, cancel), cancel);
                if (problem is not null)
                {
                    throw Refused(
                        $"{Path.GetFileName(name)} cannot be trained: {problem.Replace("\n", "; also, ", StringComparison.Ordinal)}"
                    );
                }

                File.Move(partial, path, overwrite: true);
            }

            return new UploadedNetwork { Sha256 = sha256, Size = size };
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw Refused($"this server cannot save the file: {e.Message}; give it write access to its results folder");
        }
        finally
        {
            if (File.Exists(partial))
            {
                Deletion.Delete(new WorkingFile(partial));
            }
        }
    }

    private static async Task Receive(
        IAsyncStreamReader<FileChunk> chunks,
        string path,
        ulong size,
        string sha256,
        CancellationToken cancel
    )
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        await using var file = new FileStream(path, FileMode.CreateNew, FileAccess.Write);
        do
        {
            var data = chunks.Current.Data;
            if ((ulong)(file.Length + data.Length) > size)
            {
                throw Refused($"received more than the announced {size} bytes");
            }

            hash.AppendData(data.Span);
            await file.WriteAsync(data.Memory, cancel);
        } while (await chunks.MoveNext(cancel));

        file.Flush(flushToDisk: true);
        if ((ulong)file.Length != size || Convert.ToHexStringLower(hash.GetCurrentHash()) != sha256)
        {
            throw Refused(
                $"the file was damaged during the upload: received {file.Length} of {size} bytes; send it again"
            );
        }
    }

    private static RpcException Refused(string reason) => new(new Status(StatusCode.FailedPrecondition, reason));
}

/// <summary>
/// A queue for the checks of networks that API callers request. Only one check runs at a time, because each starts a process with its own
/// libtorch, which needs memory.
/// </summary>
internal static class NetworkChecks
{
    private static readonly SemaphoreSlim _turn = new(1);

    /// <summary>Runs a check after all checks that were requested earlier.</summary>
    /// <exception cref="OperationCanceledException">The caller has stopped waiting.</exception>
    public static async Task<T> Run<T>(Func<Task<T>> check, CancellationToken cancel)
    {
        await _turn.WaitAsync(cancel);
        try
        {
            return await check();
        }
        finally
        {
            _turn.Release();
        }
    }
}
