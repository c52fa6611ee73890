using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Submit;
using DivCo.Workers;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>The command's uploads and downloads. They also know the files of a training: code, weights and packs.</summary>
internal sealed class Transfer : ClusterFiles
{
    public Transfer(ClusterApi cluster, Terminal terminal, CancellationToken cancel)
        : base(cluster, cancel)
    {
        Report = terminal.WriteNotice;
        Sweeps = new(cluster, this, cancel)
        {
            FindBundle = BundleStore.Find,
            FolderSent = (path, size, sent) =>
                terminal.WriteDetail(
                    $"the cluster has the images of {Display.FormatPath(path)}: {CountText.FormatBytes(size)}, of which {CountText.FormatBytes(sent)} had to be sent"
                ),
        };
    }

    /// <summary>The uploads of sweeps, with the code that the <see cref="BundleStore"/> has.</summary>
    public SweepUpload Sweeps { get; }

    protected override bool ChecksPacks => true;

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
        return ByteString.CopyFrom(await File.ReadAllBytesAsync(manifest, Cancellation));
    }

    /// <summary>Downloads the configs that the Python step of a checkpoint has read, and the list of its trial's outputs.</summary>
    /// <param name="checkpoint">The checkpoint's folder on this machine.</param>
    /// <returns>The folder <paramref name="to"/>, which stands in for that of the sweep.</returns>
    public async Task<SweepFolder> DownloadReadsAsync(TrialId trial, string checkpoint, string to)
    {
        var sweep = new SweepFolder(to);
        if (!LoopHalf.HasCheckpoint(checkpoint))
        {
            return sweep;
        }

        if (!File.Exists(sweep.Reads))
        {
            await TryDownloadAsync(sweep.Reads);
        }

        var folders = sweep.GetTrial(trial.Index);
        if (!Directory.Exists(folders.Root) && await TryDownloadAsync(folders.AllLedgers) is { } ledgers)
        {
            Directory.CreateDirectory(Path.GetDirectoryName(folders.Root)!);
            Directory.Move(ledgers, folders.Root);
        }

        return sweep;

        async Task<string?> TryDownloadAsync(string path)
        {
            try
            {
                return (await DownloadAsync(trial.Sweep, Path.GetRelativePath(to, path), to)).Path;
            }
            catch (ClientException e) when (e.StatusCode == StatusCode.NotFound)
            {
                return null; // the sweep has no such file, or this user may only view it
            }
        }
    }

    protected override string ComputeHash(Stream file, string name) => UploadContent.ComputeHash(file, name);

    /// <summary>Makes hard links instead of copies, because packs are large.</summary>
    protected override void AddUploads(SweepFolder sweep, string results, IEnumerable<string> uploads) =>
        new UploadFolder(results, TimeProvider.System).LinkInto(sweep);
}
