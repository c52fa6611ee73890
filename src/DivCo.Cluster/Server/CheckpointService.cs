using System.Security.Cryptography;
using DivCo.Cluster.Options;
using DivCo.Cluster.Sweeps;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Export;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>
/// The gRPC service for the checkpoints and sample pictures of a trial. Names in
/// requests only select from the listed files; they never become part of a path.
/// </summary>
internal sealed class CheckpointService(IGrainFactory grains, ServerOptions options)
    : Protocol.V1.CheckpointService.CheckpointServiceBase
{
    public override async Task<ListCheckpointsResponse> List(
        ListCheckpointsRequest request,
        ServerCallContext context
    ) => new() { Checkpoints = { await GetCheckpoints(request.TrialId) } };

    public override async Task Download(
        DownloadCheckpointRequest request,
        IServerStreamWriter<FileChunk> responseStream,
        ServerCallContext context
    )
    {
        var files = await Open(request);
        try
        {
            foreach (var file in files)
            {
                await FileStreaming.Send(file, responseStream, context.CancellationToken);
            }
        }
        finally
        {
            files.ForEach(file => file.Dispose());
        }
    }

    public override async Task<ListSamplesResponse> ListSamples(
        ListSamplesRequest request,
        ServerCallContext context
    ) => new() { Samples = { await GetSamples(request.TrialId) } };

    public override async Task DownloadSample(
        DownloadSampleRequest request,
        IServerStreamWriter<FileChunk> responseStream,
        ServerCallContext context
    )
    {
        var samples = await GetSamples(request.TrialId);
        var chosen =
            request.Name == ""
                ? samples.LastOrDefault()
                : samples.FirstOrDefault(sample => sample.Name == request.Name);
        if (chosen is null)
        {
            throw NotFound("sample", request.Name, request.TrialId, samples.Select(sample => sample.Name));
        }

        if (!request.Small)
        {
            await FileStreaming.Send(chosen.Path, responseStream, context.CancellationToken);
            return;
        }

        var picture = Thumbnail.Create(await File.ReadAllBytesAsync(chosen.Path, context.CancellationToken));
        await responseStream.WriteAsync(
            new FileChunk
            {
                File = Path.ChangeExtension(chosen.Name, ".webp"),
                Size = (ulong)picture.Length,
                Sha256 = Convert.ToHexStringLower(SHA256.HashData(picture)),
                Data = UnsafeByteOperations.UnsafeWrap(picture),
            },
            context.CancellationToken
        );
    }

    /// <summary>
    /// Opens all files of a checkpoint before sending the first one, so the download
    /// is complete even if the trial deletes the checkpoint in the meantime.
    /// </summary>
    private async Task<List<FileStream>> Open(DownloadCheckpointRequest request)
    {
        for (string? gone = null; ; )
        {
            var checkpoints = await GetCheckpoints(request.TrialId);
            var chosen =
                request.Name == ""
                    ? checkpoints.LastOrDefault()
                    : checkpoints.FirstOrDefault(checkpoint => checkpoint.Name == request.Name);
            if (chosen is null)
            {
                throw NotFound(
                    "checkpoint",
                    request.Name,
                    request.TrialId,
                    checkpoints.Select(checkpoint => checkpoint.Name)
                );
            }

            // A trial removes a checkpoint from its list before it deletes the files. If a listed checkpoint has no files, another program deleted
            // them.
            var folder = Path.Combine(options.GetTrialFolders(Parse(request.TrialId)).Checkpoints, chosen.Name);
            if (OpenAll(folder) is { } files)
            {
                return files;
            }

            gone =
                gone != chosen.Name
                    ? chosen.Name
                    : throw new RpcException(
                        new Status(
                            StatusCode.NotFound,
                            $"the files of {chosen.Name} are missing in {folder}: another program removed them, or this server has a different results folder than the other servers"
                        )
                    );
        }
    }

    /// <returns>Null if the folder or one of its files is missing.</returns>
    private static List<FileStream>? OpenAll(string folder)
    {
        List<FileStream> files = [];
        try
        {
            foreach (var path in Directory.EnumerateFiles(folder).Order(StringComparer.Ordinal))
            {
                files.Add(FileStreaming.Open(path));
            }
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            files.ForEach(file => file.Dispose());
            return null;
        }

        return files.Count > 0 ? files : null;
    }

    private async Task<IReadOnlyList<Checkpoint>> GetCheckpoints(string trialId)
    {
        var trial = Parse(trialId);
        return await grains.GetGrain<ICoordinatorGrain>(trial.Sweep).Checkpoints(trial.Index)
            ?? throw ApiErrors.NotFound(trialId);
    }

    private async Task<List<Sample>> GetSamples(string trialId)
    {
        // This call throws if the trial doesn't exist. After it, a missing folder only means that the trial has no samples.
        await GetCheckpoints(trialId);
        var trial = Parse(trialId);
        var folder = options.GetTrialFolders(trial).Samples;
        return !Directory.Exists(folder)
            ? []
            :
            [
                .. Directory
                    .EnumerateFiles(folder, "step-*.png")
                    .Order(StringComparer.Ordinal)
                    .Select(path => new Sample
                    {
                        TrialId = trial.ToString(),
                        Name = Path.GetFileName(path),
                        Path = path,
                    }),
            ];
    }

    private static TrialId Parse(string id) =>
        TrialId.TryParse(id, out var trial) ? trial : throw ApiErrors.NotFound(id);

    private static RpcException NotFound(string kind, string name, string trial, IEnumerable<string> there) =>
        new(
            new Status(
                StatusCode.NotFound,
                $"{trial} has no {kind} {(name == "" ? "yet" : $"'{name}'")}; available: {string.Join(", ", there.DefaultIfEmpty("none"))}"
            )
        );
}

/// <summary>File transfers in chunks, with a hash that lets the client verify each file.</summary>
internal static class FileStreaming
{
    private const int ChunkBytes = 1 << 20;

    /// <summary>Opens a file for reading, while other processes can still delete, rename or extend it.</summary>
    public static FileStream Open(string path) =>
        new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);

    public static async Task Send(string path, IServerStreamWriter<FileChunk> stream, CancellationToken cancellation)
    {
        await using var file = Open(path);
        await Send(file, stream, cancellation);
    }

    /// <summary>Sends the file up to its current length, because other processes may append to it at the same time.</summary>
    public static async Task Send(
        FileStream file,
        IServerStreamWriter<FileChunk> stream,
        CancellationToken cancellation
    )
    {
        var (length, buffer, hash) = (
            file.Length,
            new byte[ChunkBytes],
            IncrementalHash.CreateHash(HashAlgorithmName.SHA256)
        );
        using (hash)
        {
            while (file.Position < length)
            {
                hash.AppendData(buffer, 0, await Read());
            }

            var sha256 = Convert.ToHexStringLower(hash.GetHashAndReset());
            file.Position = 0;
            do
            {
                var read = await Read();
                await stream.WriteAsync(
                    new FileChunk
                    {
                        File = Path.GetFileName(file.Name),
                        Size = (ulong)length,
                        Sha256 = sha256,
                        Data = ByteString.CopyFrom(buffer, 0, read),
                    },
                    cancellation
                );
            } while (file.Position < length);
        }

        async Task<int> Read()
        {
            var wanted = (int)Math.Min(buffer.Length, length - file.Position);
            await file.ReadExactlyAsync(buffer.AsMemory(0, wanted), cancellation);
            return wanted;
        }
    }
}
