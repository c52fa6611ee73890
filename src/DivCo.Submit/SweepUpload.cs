using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Data.Packs;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>Sends the files of a sweep that a cluster doesn't have.</summary>
internal static class SweepUpload
{
    /// <summary>Sends the code and the weights, and the images at absolute paths that only this machine has.</summary>
    /// <param name="isNew">True to also report on the images that the cluster has already, if this machine sees them too.</param>
    /// <returns>The given spec with the names under which the cluster has the files.</returns>
    /// <exception cref="CommandException">A file can't be used, or the cluster refuses it.</exception>
    public static async Task<SweepSpec> SendAsync(
        ClusterConnection connection,
        ResolvedSpec spec,
        Terminal terminal,
        CancellationToken cancel,
        bool isNew = false
    )
    {
        // The address says nothing: a forwarded port looks like this machine.
        List<string> own = [];
        var paths = DatasetFields.PathsIn(spec.Given).Select(one => one.Path).Distinct();
        var visible = paths.Where(Path.IsPathRooted).Where(DatasetCatalog.Exists).ToList();
        foreach (var path in visible)
        {
            var probe = new FindProbeRequest { Path = path, Version = UploadedImages.VersionOf(path) };
            own.AddRange((await connection.Cluster.FindProbeAsync(probe, connection.Deadline)).Found ? [] : [path]);
        }

        var needsCheck = own.Count > 0 || (isNew && visible.Count > 0);
        if (needsCheck && await DataCheck.RunAsync(spec, terminal, cancel) is (not ExitCode.Ok and var code, _))
        {
            throw new CommandException(code);
        }

        var sent = await new Transfer(connection, terminal, cancel).UploadModulesAsync(spec.Given);
        foreach (var path in own)
        {
            var name = await SendImagesAsync(new Transfer(connection, terminal, cancel), spec, path, terminal, cancel);
            DatasetFields.Replace(sent, (_, other) => other == path ? name : other);
        }

        return sent;
    }

    private static async Task<string> SendImagesAsync(
        Transfer transfer,
        ResolvedSpec spec,
        string path,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var requests = SweepDatasets.List(spec.Complete, dataRoot: null).Take(SweepDatasets.MaxChecked + 1).ToList();
        if (requests.Count is 0 or > SweepDatasets.MaxChecked)
        {
            throw new CommandException(
                ExitCode.Usage,
                "parameters: images are prepared for each size before they are sent, so fields of dataset and model that change them need a short list of values, not a range"
            );
        }

        var preparing = Task.Run(() => UploadedImages.Prepare(requests.Where(one => one.Path == path)), cancel);
        var (list, packs) = await preparing.WaitAsync(cancel);
        var name = Path.GetFileName(Path.TrimEndingDirectorySeparator(path));
        var size = (long)list.Length;
        foreach (var (number, (sha256, pack)) in packs.Index())
        {
            await using var file = File.OpenRead(pack);
            try
            {
                await transfer.UploadAsync(
                    file,
                    $"{name}-{number + 1}-of-{packs.Count}{UploadedImages.PackEnding}",
                    sha256
                );
                size += file.Length;
            }
            catch (RpcException damaged) when (damaged.StatusCode == StatusCode.DataLoss)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    damaged.Status.Detail,
                    $"the file is {pack}; if it's in the cache, run divco cache --clear and try again"
                );
            }
        }

        var hash = await transfer.UploadAsync(new MemoryStream(list), name + UploadedImages.Ending);
        terminal.WriteDetail(
            $"the cluster has the images of {Display.FormatPath(path)}: {CountText.FormatBytes(size)}, of which {CountText.FormatBytes(transfer.Bytes)} had to be sent"
        );
        return UploadName.Join(Path.TrimEndingDirectorySeparator(path), hash);
    }
}
