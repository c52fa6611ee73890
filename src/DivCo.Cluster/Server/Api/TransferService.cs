using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The gRPC service that receives code, weights and images, and sends results.</summary>
internal sealed class TransferService(
    IGrainFactory grains,
    ServerOptions options,
    UploadFolder uploads,
    ILogger<TransferService> log
) : Api.V1.TransferService.TransferServiceBase
{
    private static readonly TimeSpan _firstTimeout = TimeSpan.FromMinutes(1);

    public override async Task Upload(
        IAsyncStreamReader<FileChunk> requestStream,
        IServerStreamWriter<FileRequest> responseStream,
        ServerCallContext context
    )
    {
        var cancel = context.CancellationToken;
        var header = await FileTransfer.Next(requestStream, _firstTimeout, cancel);
        var name = header.Sha256 + Path.GetExtension(header.File);
        var shown = Violation.Shorten(header.File);
        if (!UploadName.IsFileName(name) || header.Size == 0)
        {
            throw ApiErrors.Refused(
                $"'{shown}' needs a size, a SHA-256, and the ending .bundle, .safetensors, .pack or .images"
            );
        }

        try
        {
            // Check a stored file before taking its lock, so that other clients with the same file needn't wait.
            var path = uploads.PathOf(name);
            var isIntact = await Task.Run(() => UploadContent.IsIntact(path), cancel);
            using (await uploads.Lock(name, seconds: 2, cancel) ?? throw Busy(name, header))
            {
                if (!isIntact)
                {
                    await Task.Run(() => RemoveIfDamaged(path), cancel);
                }

                if (!File.Exists(path))
                {
                    await Store(name, header, requestStream, responseStream, cancel);
                }
            }

            await uploads.Renew(name, cancel);
            await responseStream.WriteAsync(new() { Offset = header.Size }, cancel);
        }
        catch (StoredFileException e)
        {
            throw ApiErrors.Refused($"this server cannot save {shown}: {e.Message}");
        }
        catch (InvalidDataException e)
        {
            throw new RpcException(new Status(StatusCode.DataLoss, $"{shown} {e.Message}"));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw ApiErrors.Refused(
                $"this server cannot save {shown}: {e.Message}; it needs room and write access in {uploads.PathOf("")}"
            );
        }
    }

    public override async Task Download(
        IAsyncStreamReader<FileRequest> requestStream,
        IServerStreamWriter<FileChunk> responseStream,
        ServerCallContext context
    )
    {
        var cancel = context.CancellationToken;
        var first = await ReadFirstRequest(requestStream, cancel);
        var id = first.SweepId;

        var coordinator = grains.GetGrain<ICoordinatorGrain>(id);
        var caller = AccessGate.CallerOf(context.GetHttpContext());
        var sweep = await coordinator.Get(withTrials: false) ?? throw ApiErrors.NotFound(id);
        var download = new SweepDownload(options.GetSweepFolder(id))
        {
            IsForViewer = caller.Role == AccessRole.Viewer,
            IsForOutsider = AccessRules.CheckMayReadPrivate(caller, sweep) is not null,
        };
        await Send(download.ListResults(first.Folder));
        sweep = await coordinator.Get(withTrials: false) ?? throw ApiErrors.NotFound(id);
        var root = options.GetSweepFolder(id).Root;
        var used = new[] { uploads, new UploadFolder(root, TimeProvider.System) }.SelectMany(one =>
            one.FindUsed([root])
        );
        if (first.Folder != "")
        {
            var bundles = TrainingWay.Of(sweep.Spec).ListCodeOfCheckpoint(used);
            await Send(download.ListUploads(bundles));
            return;
        }

        foreach (var trial in Enumerable.Range(0, sweep.Status.Counts.Total))
        {
            await Send(await download.FindLost(trial, () => ListKept(coordinator, trial)));
        }

        var named = UploadFolder.ListNamed(sweep.Spec).Select(one => one.Name).Where(UploadName.IsFileName);
        await Send(download.ListUploads(named.Concat(used)));

        async Task Send(IEnumerable<DownloadItem> items)
        {
            // Taking an item hashes its files, which can take minutes.
            using var next = items.GetEnumerator();
            while (await Task.Run(next.MoveNext, cancel))
            {
                if (next.Current is (var header, { } content))
                {
                    await FileTransfer.Send(header, content, responseStream, requestStream, _ => { }, cancel);
                }
                else
                {
                    await FileTransfer.Write(responseStream, next.Current.Header, requestStream, cancel);
                }
            }
        }
    }

    public override async Task Export(
        IAsyncStreamReader<FileRequest> requestStream,
        IServerStreamWriter<FileChunk> responseStream,
        ServerCallContext context
    )
    {
        var cancel = context.CancellationToken;
        var first = await ReadFirstRequest(requestStream, cancel);
        var sweep = options.GetSweepFolder(first.SweepId);
        var checkpoint = first.Folder == "" ? sweep.Root : sweep.Resolve(first.Folder);
        var scratch = Directory.CreateTempSubdirectory("divco-export-").FullName;
        try
        {
            foreach (var name in await CheckpointExport.WriteAsync(checkpoint, scratch, cancel))
            {
                await using var file = File.OpenRead(Path.Combine(scratch, name));
                var header = new FileChunk
                {
                    File = name,
                    Size = (ulong)file.Length,
                    Sha256 = UploadContent.ComputeHash(file, name),
                };
                await FileTransfer.Send(header, file, responseStream, requestStream, _ => { }, cancel);
            }
        }
        catch (CheckpointException e)
        {
            throw ApiErrors.Refused(e.Message);
        }
        finally
        {
            Deletion.Delete(new WorkingFolder(scratch));
        }
    }

    /// <summary>Reads the request that names a sweep and a folder in it, and waits until the sweep has written its files.</summary>
    private async Task<FileRequest> ReadFirstRequest(IAsyncStreamReader<FileRequest> requests, CancellationToken cancel)
    {
        var first = await FileTransfer.Next(requests, _firstTimeout, cancel);
        var isValid = SweepId.IsValid(first.SweepId) && (first.Folder == "" || SweepFolder.IsResult(first.Folder));
        return isValid && await grains.GetGrain<ICoordinatorGrain>(first.SweepId).FlushFiles()
            ? first
            : throw ApiErrors.NotFound(Violation.Shorten(Path.Join(first.SweepId, first.Folder)));
    }

    private static async Task<IEnumerable<string>> ListKept(ICoordinatorGrain coordinator, int trial) =>
        (await coordinator.Checkpoints(trial) ?? []).Select(checkpoint => checkpoint.Name);

    /// <summary>Frees the room of a damaged file, whose lock the caller has. Another client may have repaired it just now.</summary>
    private void RemoveIfDamaged(string path)
    {
        if (File.Exists(path) && !UploadContent.IsIntact(path))
        {
            log.LogWarning("{Path} is damaged; a client sends it again", path);
            Deletion.Delete(new StoredUpload(path, IsNeeded: false));
        }
    }

    private RpcException Busy(string name, FileChunk header)
    {
        var bytes = new FileInfo(uploads.PathOfPart(name, header.Size)) is { Exists: true } part ? part.Length : 0;
        return new(
            new Status(
                StatusCode.Aborted,
                $"another client is sending the same file: {CountText.FormatBytes(bytes)} so far"
            )
        );
    }

    /// <summary>Receives and checks a file, whose lock the caller has. Only an interruption leaves a part behind.</summary>
    private async Task Store(
        string name,
        FileChunk header,
        IAsyncStreamReader<FileChunk> chunks,
        IServerStreamWriter<FileRequest> requests,
        CancellationToken cancel
    )
    {
        var ending = Path.GetExtension(name);
        var path = uploads.PathOfPart(name, header.Size);
        var isPack = ending == UploadedImages.PackEnding;
        var isList = ending == UploadedImages.Ending;
        var most = ending switch
        {
            UploadedImages.PackEnding => options.UploadBytes,
            UploadedImages.Ending => UploadedImages.MaxBytes,
            _ => UploadFields.MaxFileBytes,
        };
        if (header.Size > (ulong)most)
        {
            var advice = isPack
                ? "an operator can raise --upload-gigabytes, or put the images on the cluster"
                : "make it smaller";
            throw ApiErrors.Refused(
                $"the {ending} file has {header.Size:N0} bytes, but at most {most:N0} are allowed; {advice}"
            );
        }

        try
        {
            await using (var part = FileTransfer.OpenPart(path, isPrivate: true))
            {
                await MakeRoom(isPack ? DiskRoom.FindReserve(path) : 0, cancel);
                await FileTransfer.Receive(header, part, chunks, requests, UploadContent.ComputeHash, _ => { }, cancel);
            }

            if (isList && !UploadedImages.ListPacks(path).All(pack => File.Exists(uploads.PathOf(pack))))
            {
                throw ApiErrors.Refused("a pack of the list is missing; send the packs first");
            }

            if (ending == UploadFields.BundleEnding && CheckBundle(path, header) is { } problem)
            {
                throw ApiErrors.Refused(problem);
            }

            File.Move(path, uploads.PathOf(name), overwrite: true);
            DurableFolder.Flush(Path.GetDirectoryName(path)!);
        }
        catch (Exception e)
            when (e is InvalidDataException or RpcException { StatusCode: StatusCode.FailedPrecondition })
        {
            Deletion.Delete(new WorkingFile(path));
            throw;
        }
    }

    /// <summary>Checks the permission for a bundle, and its form. Anything else would run its code.</summary>
    private string? CheckBundle(string path, FileChunk header)
    {
        var name = Path.GetFileNameWithoutExtension(header.File);
        return options.FindCodeRefusal(UploadName.Join(name, header.Sha256)) ?? FindBundleError(name, path);
    }

    /// <summary>Returns why a file is no bundle. Null if it is one.</summary>
    internal static string? FindBundleError(string name, string path)
    {
        try
        {
            _ = CodeBundle.Read(path);
            return null;
        }
        catch (InvalidDataException e)
        {
            return $"{Violation.Shorten(name)} cannot be used: {e.Message}";
        }
    }

    private async Task MakeRoom(long reserve, CancellationToken cancel)
    {
        if (uploads.FindSpaceProblem(options.UploadBytes, reserve) is not null)
        {
            await uploads.Collect(UploadFolder.LeastAge, cancel);
        }

        if (uploads.FindSpaceProblem(options.UploadBytes, reserve) is { } problem)
        {
            throw ApiErrors.Refused(
                $"the cluster has no room: {problem}; delete sweeps that you no longer need (their uploads stay for {UploadFolder.LeastAge.TotalMinutes} minutes after they were last submitted)"
            );
        }
    }
}
