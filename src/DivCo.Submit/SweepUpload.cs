using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Submit;

/// <summary>Sends the files of a sweep that a cluster doesn't have: code, weights and images.</summary>
internal sealed class SweepUpload(ClusterApi cluster, ClusterFiles files, CancellationToken cancel)
{
    /// <summary>Returns the path of the bundle that a value of <see cref="UploadFields"/> names. Null if this machine has none.</summary>
    public Func<string, string?> FindBundle { get; init; } = _ => null;

    /// <summary>Called after each folder with its path, its size as packs, and the number of bytes that had to be sent.</summary>
    public Action<string, long, long>? FolderSent { get; init; }

    /// <summary>Returns the image folders at absolute paths that this machine has.</summary>
    public static List<string> ListLocalFolders(SweepSpec given) =>
        [
            .. DatasetFields
                .PathsIn(given)
                .Select(one => one.Path)
                .Distinct()
                .Where(Path.IsPathRooted)
                .Where(ImageFolder.Exists),
        ];

    /// <summary>Returns those of <see cref="ListLocalFolders"/> that the cluster doesn't see.</summary>
    public async Task<List<string>> ListUnseenFoldersAsync(SweepSpec given)
    {
        // The address says nothing: a forwarded port looks like this machine.
        List<string> unseen = [];
        foreach (var path in ListLocalFolders(given))
        {
            var probe = new FindProbeRequest { Path = path, Version = UploadedImages.VersionOf(path) };
            unseen.AddRange((await cluster.Cluster.FindProbeAsync(probe, cluster.Deadline)).Found ? [] : [path]);
        }

        return unseen;
    }

    /// <summary>Sends the code, the weights and some image folders.</summary>
    /// <returns>The given spec with the names under which the cluster has the files.</returns>
    /// <exception cref="RpcException">A file can't be read, or the cluster refuses it.</exception>
    /// <exception cref="DatasetException">The images can't be used.</exception>
    public async Task<SweepSpec> SendAsync(ResolvedSpec spec, IEnumerable<string> folders)
    {
        var sent = await SendModulesAsync(spec.Given);
        foreach (var path in folders)
        {
            var name = await SendImagesAsync(spec, path);
            DatasetFields.Replace(sent, (_, other) => other == path ? name : other);
        }

        return sent;
    }

    /// <summary>Sends the weights that a spec names, and the code that <see cref="FindBundle"/> finds.</summary>
    /// <returns>A copy of the spec with the <see cref="UploadName"/> of each file of weights instead of its path.</returns>
    /// <exception cref="RpcException">A file can't be read, or the cluster refuses it.</exception>
    public async Task<SweepSpec> SendModulesAsync(SweepSpec spec)
    {
        Dictionary<string, string> sent = [];
        var named = UploadFields.ValuesIn(spec).DistinctBy(one => one.Value).ToList();
        var paths = named.Select(one => one.Value).Where(value => !UploadFields.IsUpload(value)).ToList();
        foreach (var (field, value) in named)
        {
            try
            {
                if (FindBundle(value) is { } bundle)
                {
                    await using var file = File.OpenRead(bundle);
                    var name = UploadName.Split(value).Name + UploadFields.BundleEnding;
                    await files.UploadAsync(file, name, UploadFields.HashOf(value));
                }
                else if (!UploadFields.IsUpload(value))
                {
                    await using var file = File.OpenRead(value);
                    var sha256 = await files.UploadAsync(file, Path.GetFileName(value));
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
                var reason = (e as RpcException)?.Status.Detail ?? e.Message;
                throw new ClientException(StatusCode.InvalidArgument, $"{field}: {reason}");
            }
        }

        return UploadFields.ReplaceValues(spec, value => sent.GetValueOrDefault(value, value));
    }

    private async Task<string> SendImagesAsync(ResolvedSpec spec, string path)
    {
        var requests = SweepDatasets.List(spec.Complete, dataRoot: null).Take(SweepDatasets.MaxChecked + 1).ToList();
        if (requests.Count is 0 or > SweepDatasets.MaxChecked)
        {
            throw new ClientException(
                StatusCode.InvalidArgument,
                "parameters: images are prepared for each size before they are sent, so fields of dataset and model that change them need a short list of values, not a range"
            );
        }

        var preparing = Task.Run(() => UploadedImages.Prepare(requests.Where(one => one.Path == path)), cancel);
        var (list, packs) = await preparing.WaitAsync(cancel);
        var name = Path.GetFileName(Path.TrimEndingDirectorySeparator(path));
        var size = (long)list.Length;
        var before = files.Bytes;
        foreach (var (number, (sha256, pack)) in packs.Index())
        {
            await using var file = File.OpenRead(pack);
            try
            {
                await files.UploadAsync(
                    file,
                    $"{name}-{number + 1}-of-{packs.Count}{UploadedImages.PackEnding}",
                    sha256
                );
                size += file.Length;
            }
            catch (RpcException damaged) when (damaged.StatusCode == StatusCode.DataLoss)
            {
                throw new ClientException(
                    StatusCode.DataLoss,
                    $"{damaged.Status.Detail}; the file is {pack}; if it's in the cache, run divco cache --clear and try again"
                );
            }
        }

        var hash = await files.UploadAsync(new MemoryStream(list), name + UploadedImages.Ending);
        FolderSent?.Invoke(path, size, files.Bytes - before);
        return UploadName.Join(Path.TrimEndingDirectorySeparator(path), hash);
    }
}
