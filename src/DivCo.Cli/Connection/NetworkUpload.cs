using System.Security.Cryptography;
using DivCo.Cli.Output;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>Uploads the files of a sweep's custom networks to a server.</summary>
internal static class NetworkUpload
{
    private const int ChunkBytes = 1 << 20;

    /// <returns>The spec with the SHA-256 of each file instead of its path.</returns>
    /// <exception cref="CommandException">A file can't be read, or the server can't train its network.</exception>
    public static async Task<SweepSpec> SendAsync(
        ClusterConnection connection,
        SweepSpec spec,
        CancellationToken cancel
    )
    {
        var sent = new Dictionary<string, string>();
        foreach (
            var (field, path) in NetworkFields.ValuesIn(spec).Where(network => !NetworkFields.IsHash(network.Value))
        )
        {
            if (!sent.ContainsKey(path))
            {
                sent.Add(path, await SendAsync(connection, field, path, cancel));
            }
        }

        return NetworkFields.ReplaceValues(spec, value => sent.GetValueOrDefault(value, value));
    }

    private static async Task<string> SendAsync(
        ClusterConnection connection,
        string field,
        string path,
        CancellationToken cancel
    )
    {
        try
        {
            await using var file = File.OpenRead(path);
            var sha256 = Convert.ToHexStringLower(await SHA256.HashDataAsync(file, cancel));
            file.Position = 0;
            var timeout = TimeSpan.FromMinutes(10, seconds: file.Length >> 20); // one more second for each MiB
            using var call = connection.Networks.Upload(
                new CallOptions(
                    deadline: TimeProvider.System.GetUtcNow().UtcDateTime + timeout,
                    cancellationToken: cancel
                )
            );
            var buffer = new byte[ChunkBytes];
            do
            {
                var read = await file.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, cancel);
                var chunk = new FileChunk
                {
                    File = Path.GetFileName(path),
                    Size = (ulong)file.Length,
                    Sha256 = sha256,
                    Data = ByteString.CopyFrom(buffer, 0, read),
                };
                await call.RequestStream.WriteAsync(chunk, cancel);
            } while (file.Position < file.Length);
            await call.RequestStream.CompleteAsync();
            return (await call).Sha256;
        }
        catch (RpcException refused) when (refused.StatusCode == StatusCode.FailedPrecondition)
        {
            throw new CommandException(ExitCode.Usage, $"{field}: {refused.Status.Detail}");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CommandException(ExitCode.Usage, $"{field}: {e.Message}");
        }
    }
}
