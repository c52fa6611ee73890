using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data.Packs;
using Google.Protobuf;
using Grpc.Core;

namespace DivCo.Cli.Connection;

/// <summary>The command's uploads and downloads. They also know the files of a training: code, weights and packs.</summary>
internal sealed class Transfer : ClusterFiles
{
    public Transfer(ClusterApi cluster, Terminal terminal, CancellationToken cancel)
        : base(cluster, cancel) => Report = terminal.WriteNotice;

    protected override bool ChecksPacks => true;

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
            if (PythonCheckpoint.Exists(checkpoint) && !File.Exists(sweep.Reads))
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
