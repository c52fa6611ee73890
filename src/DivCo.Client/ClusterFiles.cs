using System.Diagnostics;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Python;
using DivCo.Training.Settings;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>Uploads and downloads that show their progress, and continue after the connection was lost.</summary>
internal sealed class Transfer(ClusterConnection connection, Terminal terminal, CancellationToken cancel)
{
    private const int MaxRetries = 1000;

    private static readonly TimeSpan _outageTimeout = TimeSpan.FromMinutes(1),
        _stallTimeout = TimeSpan.FromMinutes(10);

    private readonly Stopwatch _unchanged = new();
    private string? _progress;

    /// <summary>Number of bytes that were sent or received so far.</summary>
    public long Bytes { get; private set; }

    /// <summary>Sends the weights that a spec names, and its code if the <see cref="BundleStore"/> has it.</summary>
    /// <returns>A copy of the spec with the <see cref="UploadName"/> of each file of weights instead of its path.</returns>
    /// <exception cref="CommandException">A file can't be read, or the server refuses it.</exception>
    public async Task<SweepSpec> UploadModulesAsync(SweepSpec spec)
    {
        Dictionary<string, string> sent = [];
        var named = UploadFields.ValuesIn(spec).DistinctBy(one => one.Value).ToList();
        var paths = named.Select(one => one.Value).Where(value => !UploadFields.IsUpload(value)).ToList();
        foreach (var (field, value) in named)
        {
            try
            {
                if (BundleStore.Find(value) is { } bundle)
                {
                    await using var file = File.OpenRead(bundle);
                    var name = UploadName.Split(value).Name + UploadFields.BundleEnding;
                    await UploadAsync(file, name, UploadFields.HashOf(value));
                }
                else if (!UploadFields.IsUpload(value))
                {
                    await using var file = File.OpenRead(value);
                    var sha256 = await UploadAsync(file, Path.GetFileName(value));
                    sent[value] = UploadName.Join(UploadFields.ChooseName(value, paths), sha256);
                }
            }
            catch (Exception e)
                when (e
                        is IOException
                            or UnauthorizedAccessException
                            or RpcException { StatusCode: StatusCode.FailedPrecondition }
                )
            {
                throw new CommandException(
                    ExitCode.Usage,
                    $"{field}: {(e as RpcException)?.Status.Detail ?? e.Message}"
                );
            }
        }

        return UploadFields.ReplaceValues(spec, value => sent.GetValueOrDefault(value, value));
    }

    /// <summary>Sends the tensors of a recomputed step, and returns the value of <see cref="SubmitRequest.SourceManifest"/>.</summary>
    /// <param name="source">Null if the sweep needs none.</param>
    public async Task<ByteString> UploadSourceAsync(WrittenCheckpoint? source)
    {
        if (source is null)
        {
            return ByteString.Empty;
        }

        foreach (var name in CheckpointFolder.TensorFiles)
        {
            await using var file = File.OpenRead(Path.Combine(source.Path, name));
            await UploadAsync(file, name, source.Manifest.Files[name].Sha256);
        }

        var manifest = Path.Combine(source.Path, CheckpointFolder.ManifestFile);
        return ByteString.CopyFrom(await File.ReadAllBytesAsync(manifest, cancel));
    }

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
            Sha256 = sha256 ?? StoredFile.ComputeHash(file, name),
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

    /// <summary>Downloads the newest sample picture of a trial, and returns its path.</summary>
    public async Task<string> DownloadPictureAsync(TrialId trial, string to)
    {
        var picture = await connection.Checkpoints.DownloadSampleAsync(
            new() { TrialId = $"{trial}" },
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
    public Task<Download> DownloadAsync(Checkpoint checkpoint, string to)
    {
        if (
            !TrialId.TryParse(checkpoint.TrialId, out var trial)
            || !CheckpointName.TryParse(checkpoint.Name, out _, out _)
        )
        {
            throw Refuse($"{checkpoint.TrialId} {checkpoint.Name}", "a trial");
        }

        return DownloadAsync(trial.Sweep, new SweepFolder("").GetTrial(trial.Index).GetCheckpoint(checkpoint.Name), to);
    }

    /// <summary>Downloads the configs that the Python step of a checkpoint has read, if it has any.</summary>
    /// <param name="checkpoint">The checkpoint's folder on this machine.</param>
    /// <returns>The folder <paramref name="to"/>, which stands in for that of the sweep.</returns>
    public async Task<SweepFolder> DownloadReadsAsync(string id, string checkpoint, string to)
    {
        var sweep = new SweepFolder(to);
        try
        {
            if (PythonCheckpoint.Exists(checkpoint) && !File.Exists(sweep.Reads))
            {
                await DownloadAsync(id, Path.GetFileName(sweep.Reads), to);
            }
        }
        catch (CommandException e) when (e.Code == ExitCode.NotFound)
        {
            // The step has read nothing, or this user may only view the sweep.
        }

        return sweep;
    }

    /// <summary>Downloads results into a new folder below <paramref name="to"/>, which appears when all files are complete.</summary>
    /// <param name="folder">A path in the sweep's folder. Empty for the whole sweep, with its uploads. A checkpoint brings its step along.</param>
    public async Task<Download> DownloadAsync(string id, string folder, string to)
    {
        var source = Path.Combine(id, folder);
        var target = ChooseTarget(to, source);
        var parts = Directory.CreateDirectory(Path.Combine(to, $".download-{HashName(source)}")).FullName;
        using var locked = File.Open(
            Path.Combine(parts, "lock"),
            FileMode.OpenOrCreate,
            FileAccess.Write,
            FileShare.None
        );
        var received = new Received([], []);
        await RetryAsync(async () => received = await ReceiveAsync(new() { SweepId = id, Folder = folder }, to, parts));
        var (paths, leftOut) = received;
        if (paths.All(IsUpload))
        {
            locked.Close();
            Deletion.Delete(new WorkingFolder(parts));
            throw leftOut.Find(one => one.Lost) is { } lost
                ? new CommandException(ExitCode.Failed, $"{lost}")
                : new CommandException(ExitCode.NotFound, $"{source} was deleted meanwhile; run the command again");
        }

        // The parts may include checkpoints that the sweep has dropped since an earlier attempt, so take only the current files.
        var complete = Path.Combine(parts, $"{Guid.NewGuid():N}");
        foreach (var path in paths)
        {
            var place = IsUpload(path) ? Path.Combine(to, path) : FolderBounds.Resolve(complete, path);
            Directory.CreateDirectory(Path.GetDirectoryName(place)!);
            File.Move(Path.Combine(parts, HashName(path)), place, overwrite: true);
        }

        if (folder == "")
        {
            new UploadFolder(to, TimeProvider.System).LinkInto(new SweepFolder(Path.Combine(complete, source)));
        }

        Directory.Move(Path.Combine(complete, source), target);
        locked.Close(); // NFS can't delete a folder with an open file
        Deletion.Delete(new WorkingFolder(parts));
        return new Download(target, paths.Count(path => !IsUpload(path)), leftOut);
    }

    /// <summary>Creates the folder <paramref name="to"/>, and returns the path in it that has the source's name.</summary>
    private static string ChooseTarget(string to, string source)
    {
        Directory.CreateDirectory(to);
        var target = Path.Combine(to, Path.GetFileName(source));
        return Path.Exists(target)
            ? throw new CommandException(
                ExitCode.Failed,
                $"{Display.FormatPath(target)} already exists; remove it, or choose another folder with --to"
            )
            : target;
    }

    private static bool IsUpload(string path) =>
        path.Split('/') is [ResultsLayout.UploadsName, var name] && UploadFolder.IsName(name);

    private static CommandException Refuse(string path, string source) =>
        new(ExitCode.Failed, $"the server sent '{Violation.Shorten(path)}', which is not a file of {source}");

    private static string HashName(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)));

    private async Task<Received> ReceiveAsync(FileRequest first, string results, string parts)
    {
        var source = Path.Combine(first.SweepId, first.Folder);
        var received = new Received([], []);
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

            var isReads = header.File == new SweepFolder(first.SweepId).Reads;
            var isResult =
                ((isReads && header.File == source) || header.File.StartsWith($"{source}/", StringComparison.Ordinal))
                && SweepFolder.IsResult(header.File.Split('/', 2)[1]);
            var isUpload = IsUpload(header.File) && Path.GetFileNameWithoutExtension(header.File) == header.Sha256;
            if (!isResult && !isUpload)
            {
                throw Refuse(header.File, source);
            }

            if (isResult || !StoredFile.IsIntact(Path.Combine(results, header.File)))
            {
                await using var part = FileTransfer.OpenPart(
                    Path.Combine(parts, HashName(header.File)),
                    isPrivate: isUpload || isReads
                );
                try
                {
                    var count = Count("receiving", header, part);
                    await FileTransfer.Receive(header, part, call.ResponseStream, call.RequestStream, count, cancel);
                    received.Paths.Add(header.File);
                }
                catch (InvalidDataException e)
                {
                    throw new CommandException(ExitCode.Failed, $"{header.File} {e.Message}; run the command again");
                }
            }

            await FileTransfer.Write(call.RequestStream, new() { Offset = header.Size }, call.ResponseStream, cancel);
        }

        return received;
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

    /// <summary>Returns true if a connection that has worked broke. Depending on the moment, gRPC reports that with different codes.</summary>
    private bool IsLoss(RpcException failure) =>
        _progress is not null
        && (RpcFailure.IsUnreachable(failure) || failure.StatusCode is StatusCode.Cancelled or StatusCode.Internal);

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
                    terminal.WriteRemark(
                        "the connection was lost; retrying for a minute; after that, the same command continues the transfer"
                    );
                }
            }
        }
    }

    /// <param name="Paths">The paths of the files that have arrived completely.</param>
    private sealed record Received(HashSet<string> Paths, List<LeftOutFile> LeftOut);
}
