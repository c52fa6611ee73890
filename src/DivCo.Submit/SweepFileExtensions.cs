using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Submit;

/// <summary>The call of a <see cref="ClusterClient"/> that reads files of this machine.</summary>
public static class SweepFileExtensions
{
    private static readonly TimeSpan _progressInterval = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// Starts the sweep of a sweep file, and first sends the images that the cluster doesn't have. If the id already has this sweep, returns it, so
    /// it's safe to repeat the call. An interrupted upload then continues.
    /// </summary>
    /// <param name="path">The sweep file. The paths in it are relative to its folder.</param>
    /// <param name="progress">Gets lines such as "reading images: 41,000 of 202,599", and the warnings about the settings.</param>
    /// <exception cref="RpcException">The file or its images have errors, the id has another sweep, or a call has failed.</exception>
    /// <exception cref="PlatformNotSupportedException">This machine doesn't run Linux.</exception>
    public static Task<Sweep> SubmitFileAsync(
        this ClusterClient cluster,
        string id,
        string path,
        IProgress<string>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(cluster);
        if (!OperatingSystem.IsLinux())
        {
            throw new PlatformNotSupportedException(
                "only Linux can read and pack images; put them on the cluster, and call SubmitAsync"
            );
        }

        return cluster.CallAsync(SubmitAsync, cancellationToken);

        async Task<Sweep> SubmitAsync(ClusterApi api)
        {
            using var reading = new ReadingScope(Report, _progressInterval, cancellationToken);
            using var snapshot = new FolderSnapshot();
            var (spec, chosen) = await ReadAsync(api, id, path);
            var files = new ClusterFiles(api, cancellationToken) { Report = Report };
            var upload = new SweepUpload(api, files, cancellationToken)
            {
                FolderSent = (folder, size, _) =>
                    Report($"the cluster has the images of {folder}: {CountText.FormatBytes(size)}"),
            };
            try
            {
                var sent = await upload.SendAsync(spec, await upload.ListUnseenFoldersAsync(spec.Given));

                // The server chooses these values again, for the checkpoint that it finds.
                var sweep = await cluster.SubmitAsync(id, OpenFields.Without(sent, chosen), cancellationToken);
                Array.ForEach(sweep.SubmitNotice.Split('\n'), Report);
                return sweep;
            }
            catch (DatasetException e)
            {
                throw new ClientException(StatusCode.InvalidArgument, e.Message);
            }
        }

        void Report(string line)
        {
            if (line != "")
            {
                progress?.Report(line);
            }
        }
    }

    /// <summary>Returns the spec of a sweep file, and the fields that <see cref="OpenFields"/> has added. They decide which images are sent.</summary>
    private static async Task<(ResolvedSpec Spec, IEnumerable<string> Chosen)> ReadAsync(
        ClusterApi api,
        string id,
        string path
    )
    {
        List<Finding> errors = [];
        if (SweepFileReader.ReadTree(path, errors) is not { } tree)
        {
            throw Refuse(path, errors);
        }

        // A file may be valid only with the values that it inherits.
        var file = Check(tree);
        var given = file.Resolved.Given;
        List<Finding> code =
        [
            .. from one in UploadFields.ListCode(given)
            let error = new Violation(one.Field, "is code in Python, which only divco submit can pack and send")
            select SweepFileReader.Locate(error, file.Places),
        ];
        if (code.Count > 0 || (file.Errors.Count > 0 && given.Trial is not { HasStartFrom: true }))
        {
            throw Refuse(path, file.Errors.Concat(code));
        }

        var values = await FindStoredAsync(api, id) is { } stored
            ? OpenFields.ChooseForStored(given, stored, wasGiven: _ => false)
            : OpenFields.ChooseForNew(given, await SourceSettings.TryFindAsync(api, given));
        var filled = Check(SweepFileReader.Fill(tree, values));
        return filled.Errors.Count == 0 ? (filled.Resolved, values.Keys) : throw Refuse(path, filled.Errors);

        CheckedSpec Check(YamlTree content) =>
            SweepFileReader.Check(path, content, errors, new Dictionary<string, string>(), isStored: false);
    }

    private static ClientException Refuse(string path, IEnumerable<Finding> errors)
    {
        var lines =
            from error in errors.Take(SweepLimits.MaxErrors)
            let field = error.Field == "" ? "" : $"{error.Field}: "
            select $"{path}:{error.Place.Line}:{error.Place.Column}: {field}{error.Description}";
        return new(StatusCode.InvalidArgument, string.Join('\n', lines));
    }

    /// <summary>Returns the spec of the sweep with this id, which keeps its settings. Null if there is none.</summary>
    private static async Task<SweepSpec?> FindStoredAsync(ClusterApi api, string id)
    {
        try
        {
            return (await api.GetSweepAsync(id)).Spec;
        }
        catch (RpcException missing) when (missing.StatusCode == StatusCode.NotFound)
        {
            return null;
        }
    }
}
