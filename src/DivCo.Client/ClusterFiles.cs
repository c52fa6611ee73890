using System.Diagnostics;
using System.Security.Cryptography;
using System.Text;
using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Client;

/// <summary>Uploads and downloads that show their progress, and continue after the connection was lost.</summary>
internal class ClusterFiles(ClusterApi connection, CancellationToken cancel)
{
    private const int MaxRetries = 1000;

    private static readonly TimeSpan _outageTimeout = TimeSpan.FromMinutes(1),
        _stallTimeout = TimeSpan.FromMinutes(10);

    private readonly Stopwatch _unchanged = new();
    private string? _progress;

    /// <summary>Number of bytes that were sent or received so far.</summary>
    public long Bytes { get; private set; }

    /// <summary>Called with a message when the connection is lost.</summary>
    public Action<string>? Report { get; init; }

    protected CancellationToken Cancellation => cancel;

    /// <summary>True if <see cref="ComputeHash"/> knows packs of images, whose hash isn't that of their bytes. Otherwise, downloads leave them out.</summary>
    protected virtual bool ChecksPacks => false;

    /// <summary>Sends a file, unless the cluster has it.</summary>
    /// <param name="name">A name with the ending for the file's kind.</param>
    /// <param name="sha256">The hash of a pack or a bundle. Null to hash the bytes.</param>
    /// <returns>The hash.</returns>
    public async Task<string> UploadAsync(Stream file, string name, string? sha256 = null)
    {
        var header = new FileChunk
        {
            File = name,
            Size = (ulong)file.Length,
            Sha256 = sha256 ?? ComputeHash(file, name),
        };
        await RetryAsync(async () =>
        {
            using var call = connection.Transfers.Upload(cancellationToken: cancel);
            await FileTransfer.Send(
                header,
                file,
                call.RequestStream,
                call.ResponseStream,
                Count("sending", header, file),
                cancel
            );
            await call.RequestStream.CompleteAsync();
            await call.ResponseStream.MoveNext(cancel);
        });
        return header.Sha256;
    }

    /// <summary>Downloads a sample picture of a trial, and returns its path.</summary>
    /// <param name="name">Empty for the newest picture.</param>
    public async Task<string> DownloadPictureAsync(TrialId trial, string name, string to)
    {
        var picture = await connection.Checkpoints.DownloadSampleAsync(
            new() { TrialId = $"{trial}", Name = name },
            connection.Deadline
        );
        if (!FolderBounds.IsName(Path.GetFileName(picture.File)))
        {
            throw Refuse(picture.File, $"{trial}");
        }

        var path = ChooseTarget(to, Path.ChangeExtension(picture.File, ".png"));
        await File.WriteAllBytesAsync(path, picture.Data.Memory, cancel);
        return path;
    }

    /// <inheritdoc cref="DownloadAsync(string, string, string)"/>
    public async Task<Download> DownloadAsync(Checkpoint checkpoint, string to)
    {
        var request = Locate(checkpoint);
        return await DownloadAsync(request.SweepId, request.Folder, to) with { Step = checkpoint.Step };
    }

    /// <summary>Downloads the export of a checkpoint. The folder <paramref name="to"/> appears when all files are complete.</summary>
    public async Task<Download> ExportAsync(Checkpoint checkpoint, string to)
    {
        var full = Path.TrimEndingDirectorySeparator(Path.GetFullPath(to));
        var target = ChooseTarget(Path.GetDirectoryName(full)!, full);
        var parts = Directory
            .CreateDirectory(Path.Combine(Path.GetDirectoryName(full)!, $".export-{Guid.NewGuid():N}"))
            .FullName;
        try
        {
            await RetryAsync(() => ReceiveExportAsync(Locate(checkpoint), parts));
            Directory.Move(parts, target);
            return new(target, Directory.GetFiles(target).Length, LeftOut: []) { Step = checkpoint.Step };
        }
        catch
        {
            Deletion.Delete(new WorkingFolder(parts));
            throw;
        }
    }

    /// <summary>Downloads results into a new folder below <paramref name="to"/>, which appears when all files are complete.</summary>
    /// <param name="folder">A path in the sweep's folder. Empty for the whole sweep, with its uploads. A checkpoint brings its step along.</param>
    public async Task<Download> DownloadAsync(string id, string folder, string to)
    {
        if (!SweepId.IsValid(id))
        {
            throw new ClientException(
                StatusCode.InvalidArgument,
                $"'{id}' is not a sweep id; expected {SweepId.Allowed}"
            );
        }

        var source = WithSlashes(Path.Combine(id, folder));
        var target = ChooseTarget(to, source);
        var parts = FolderBounds.ResolveTree(to, $".download-{HashName(source)}");
        Directory.CreateDirectory(parts);
        using var locked = File.Open(
            Path.Combine(parts, "lock"),
            FileMode.OpenOrCreate,
            FileAccess.Write,
            FileShare.None
        );
        var received = new Received([], [], []);
        await RetryAsync(async () => received = await ReceiveAsync(new() { SweepId = id, Folder = folder }, to, parts));
        var (paths, uploads, leftOut) = received;
        if (paths.All(IsUpload))
        {
            locked.Close();
            Deletion.Delete(new WorkingFolder(parts));
            throw leftOut.Find(one => one.Lost) is { } lost
                ? new ClientException(StatusCode.FailedPrecondition, $"{lost}")
                : new ClientException(StatusCode.NotFound, $"{source} was deleted meanwhile; download it again");
        }

        // The parts may include checkpoints that the sweep has dropped since an earlier attempt, so take only the current files.
        var complete = Path.Combine(parts, $"{Guid.NewGuid():N}");
        foreach (var path in paths)
        {
            var place = FolderBounds.Resolve(IsUpload(path) ? to : complete, path);
            Directory.CreateDirectory(Path.GetDirectoryName(place)!);
            File.Move(Path.Combine(parts, HashName(path)), place, overwrite: true);
        }

        if (folder == "")
        {
            AddUploads(new SweepFolder(Path.Combine(complete, source)), to, uploads);
        }

        Directory.Move(Path.Combine(complete, source), target);
        locked.Close(); // NFS can't delete a folder with an open file
        Deletion.Delete(new WorkingFolder(parts));
        return new Download(target, paths.Count(path => !IsUpload(path)), leftOut);
    }

    /// <summary>Returns the hash by which the cluster knows a file.</summary>
    /// <param name="name">A name with the file's ending.</param>
    /// <exception cref="InvalidDataException">The file is damaged.</exception>
    protected virtual string ComputeHash(Stream file, string name)
    {
        file.Position = 0;
        return Convert.ToHexStringLower(SHA256.HashData(file));
    }

    /// <summary>Gives a downloaded sweep its own copies of its uploads, so that its folder can be moved alone.</summary>
    /// <param name="uploads">Paths in the folder <paramref name="results"/>.</param>
    protected virtual void AddUploads(SweepFolder sweep, string results, IEnumerable<string> uploads)
    {
        foreach (var path in uploads.Where(path => File.Exists(Path.Combine(results, path))))
        {
            var own = sweep.Resolve(path);
            Directory.CreateDirectory(Path.GetDirectoryName(own)!);
            File.Copy(Path.Combine(results, path), own, overwrite: true);
        }
    }

    /// <summary>Converts a path of this machine to one of the API.</summary>
    private static string WithSlashes(string path) => path.Replace(Path.DirectorySeparatorChar, '/');

    /// <summary>Creates the folder <paramref name="to"/>, and returns the path in it that has the source's name.</summary>
    private static string ChooseTarget(string to, string source)
    {
        Directory.CreateDirectory(to);
        var target = Path.Combine(to, Path.GetFileName(source));
        return Path.Exists(target)
            ? throw new ClientException(
                StatusCode.FailedPrecondition,
                $"{target} already exists; remove it, or choose another folder"
            )
            : target;
    }

    /// <summary>Returns the request that names a checkpoint's folder.</summary>
    private static FileRequest Locate(Checkpoint checkpoint)
    {
        if (
            !TrialId.TryParse(checkpoint.TrialId, out var trial)
            || !CheckpointName.TryParse(checkpoint.Name, out _, out _)
        )
        {
            throw Refuse($"{checkpoint.TrialId} {checkpoint.Name}", "a trial");
        }

        var folder = new SweepFolder("").GetTrial(trial.Index).GetCheckpoint(checkpoint.Name);
        return new() { SweepId = trial.Sweep, Folder = WithSlashes(folder) };
    }

    private static bool IsUpload(string path) =>
        path.Split('/') is [ResultsLayout.UploadsName, var name] && UploadName.IsFileName(name);

    private static ClientException Refuse(string path, string source) =>
        new(
            StatusCode.FailedPrecondition,
            $"the server sent '{Violation.Shorten(path)}', which is not a file of {source}"
        );

    private static string HashName(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)));

    private async Task<Received> ReceiveAsync(FileRequest first, string results, string parts)
    {
        var source = WithSlashes(Path.Combine(first.SweepId, first.Folder));
        var received = new Received([], [], []);
        using var call = connection.Transfers.Download(cancellationToken: cancel);
        await FileTransfer.Write(call.RequestStream, first, call.ResponseStream, cancel);
        while (await call.ResponseStream.MoveNext(cancel).WaitAsync(TimeSpan.FromHours(1), cancel))
        {
            var header = call.ResponseStream.Current;
            if (header.LeftOut != "")
            {
                received.LeftOut.Add(new LeftOutFile(header.File, header.LeftOut, header.Lost));
                continue;
            }

            var isReads = header.File == WithSlashes(new SweepFolder(first.SweepId).Reads);
            var isResult =
                ((isReads && header.File == source) || header.File.StartsWith($"{source}/", StringComparison.Ordinal))
                && SweepFolder.IsResult(header.File.Split('/', 2)[1]);
            var isUpload = IsUpload(header.File) && Path.GetFileNameWithoutExtension(header.File) == header.Sha256;
            if (!isResult && !isUpload)
            {
                throw Refuse(header.File, source);
            }

            if (isUpload)
            {
                received.Uploads.Add(header.File);
            }

            if (Path.GetExtension(header.File) == ".pack" && !ChecksPacks)
            {
                received.LeftOut.Add(
                    new(header.File, "has training images, which only 'divco download' fetches", Lost: false)
                );
            }
            else if (isResult || !IsIntact(Path.Combine(results, header.File), header.Sha256))
            {
                var part = Path.Combine(parts, HashName(header.File));
                await ReceiveFileAsync(
                    call,
                    header,
                    part,
                    isPrivate: isUpload || isReads || SweepFolder.IsLog(header.File.Split('/', 2)[1])
                );
                received.Paths.Add(header.File);
            }

            await FileTransfer.Write(call.RequestStream, new() { Offset = header.Size }, call.ResponseStream, cancel);
        }

        return received;
    }

    private async Task ReceiveExportAsync(FileRequest first, string folder)
    {
        using var call = connection.Transfers.Export(cancellationToken: cancel);
        await FileTransfer.Write(call.RequestStream, first, call.ResponseStream, cancel);
        while (await call.ResponseStream.MoveNext(cancel).WaitAsync(TimeSpan.FromHours(1), cancel))
        {
            var header = call.ResponseStream.Current;
            var name = FolderBounds.IsName(header.File) ? header.File : throw Refuse(header.File, "an export");
            await ReceiveFileAsync(call, header, FolderBounds.Resolve(folder, name), isPrivate: false);
            await FileTransfer.Write(call.RequestStream, new() { Offset = header.Size }, call.ResponseStream, cancel);
        }
    }

    /// <summary>Receives the rest of a file, and checks its hash.</summary>
    private async Task ReceiveFileAsync(
        AsyncDuplexStreamingCall<FileRequest, FileChunk> call,
        FileChunk header,
        string path,
        bool isPrivate
    )
    {
        await using var part = FileTransfer.OpenPart(path, isPrivate);
        try
        {
            var count = Count("receiving", header, part);
            await FileTransfer.Receive(
                header,
                part,
                call.ResponseStream,
                call.RequestStream,
                ComputeHash,
                count,
                cancel
            );
        }
        catch (InvalidDataException e)
        {
            throw new ClientException(StatusCode.FailedPrecondition, $"{header.File} {e.Message}; download it again");
        }
    }

    private bool IsIntact(string path, string sha256)
    {
        try
        {
            using var file = File.OpenRead(path);
            return ComputeHash(file, path) == sha256;
        }
        catch (Exception e) when (e is InvalidDataException or FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
    }

    private Action<int> Count(string verb, FileChunk header, Stream file) =>
        bytes =>
        {
            Bytes += bytes;
            var done = CountText.FormatBytes(file.Position);
            var all = CountText.FormatBytes((long)header.Size);
            Show($"{verb} {Violation.Shorten(header.File)}: {done} of {all}", hasAdvanced: true);
        };

    private void Show(string progress, bool hasAdvanced)
    {
        if (hasAdvanced)
        {
            _unchanged.Restart();
        }

        ReadingScope.Report(_progress = progress);
    }

    /// <summary>Returns true if a connection that has worked broke.</summary>
    private bool IsLoss(RpcException failure) => _progress is not null && RpcFailure.IsInterrupted(failure);

    private async Task RetryAsync(Func<Task> attempt)
    {
        for (var losses = 0; ; await Task.Delay(TimeSpan.FromSeconds(1), cancel))
        {
            try
            {
                await attempt();
                ReadingScope.Report("");
                return;
            }
            catch (RpcException busy) when (busy.StatusCode == StatusCode.Aborted && _unchanged.Elapsed < _stallTimeout)
            {
                Show(busy.Status.Detail, hasAdvanced: busy.Status.Detail != _progress);
            }
            catch (RpcException lost) when (IsLoss(lost) && _unchanged.Elapsed < _outageTimeout && losses < MaxRetries)
            {
                ReadingScope.Report("");
                if (losses++ == 0)
                {
                    Report?.Invoke(
                        "the connection was lost; retrying for a minute; after that, the same command continues the transfer"
                    );
                }
            }
        }
    }

    /// <param name="Paths">The paths of the files that have arrived completely.</param>
    /// <param name="Uploads">The paths of the uploads that the server has offered, even if they were here already.</param>
    private sealed record Received(HashSet<string> Paths, HashSet<string> Uploads, List<LeftOutFile> LeftOut);
}
