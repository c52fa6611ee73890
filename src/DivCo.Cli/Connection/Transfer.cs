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

    /// <summary>Downloads the configs that the Python step of a checkpoint has read, if it has any.</summary>
    /// <param name="checkpoint">The checkpoint's folder on this machine.</param>
    /// <returns>The folder <paramref name="to"/>, which stands in for that of the sweep.</returns>
    public async Task<SweepFolder> DownloadReadsAsync(string id, string checkpoint, string to)
    {
        var sweep = new SweepFolder(to);
        try
        {
            if (LoopHalf.HasCheckpoint(checkpoint) && !File.Exists(sweep.Reads))
            {
                await DownloadAsync(id, Path.GetFileName(sweep.Reads), to);
            }
        }
        catch (ClientException e) when (e.StatusCode == StatusCode.NotFound)
        {
            // The step has read nothing, or this user may only view the sweep.
        }

        return sweep;
    }

    protected override string ComputeHash(Stream file, string name) => UploadContent.ComputeHash(file, name);

    /// <summary>Makes hard links instead of copies, because packs are large.</summary>
    protected override void AddUploads(SweepFolder sweep, string results, IEnumerable<string> uploads) =>
        new UploadFolder(results, TimeProvider.System).LinkInto(sweep);
}
