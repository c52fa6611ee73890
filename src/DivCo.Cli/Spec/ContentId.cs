using System.Security.Cryptography;
using System.Text;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Settings;
using Grpc.Core;

namespace DivCo.Cli.Spec;

/// <summary>
/// The id of a sweep that stands for all its inputs: the settings, and the content of the images, labels, code and weights that they name.
/// The id only finds a sweep. A server that has a sweep with this id still compares the settings and the content.
/// </summary>
internal static class ContentId
{
    private const int Digits = 12;

    /// <summary>Reads the sweep's files, and returns its name with a hash, such as <c>photos-3fa9c1d27b04</c>.</summary>
    /// <param name="file">A sweep without errors.</param>
    /// <param name="sweeps">Has the sweep that <c>start_from</c> names.</param>
    /// <param name="start">The recomputed step that <c>start_from</c> names. Null if there is none.</param>
    /// <exception cref="CommandException">A file can't be used, or the checkpoint of <c>start_from</c> doesn't exist.</exception>
    public static async Task<string> CreateAsync(
        SweepFile file,
        ClusterApi sweeps,
        CancellationToken cancel,
        CheckpointManifest? start = null
    )
    {
        var spec = SweepDefaults.Apply(file.Spec);
        var source = await FindSourceAsync(spec.Trial, sweeps, start);
        var reading = Task.Run(() => (string[])[SweepDocument.Write(HashWeights(spec)), .. HashImages(spec)], cancel);

        // Suggested steps may be measured or counted later, so they don't stand for the same sweep as given ones.
        string[] counted = CheckpointSteps.DependOnStep(file.Spec) ? [CheckpointSteps.Path] : [];
        string[] inputs = [.. await reading.WaitAsync(cancel), source, .. file.Suggestions.Keys, .. counted];
        var hash = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', inputs))));
        var name = spec.Name[..Math.Min(spec.Name.Length, SweepId.MaxLength - 1 - Digits)];
        return $"{name}-{hash[..Digits]}";
    }

    /// <summary>Returns a copy of the spec with the names that its files of weights will have on a server.</summary>
    private static SweepSpec HashWeights(SweepSpec spec)
    {
        var paths = UploadFields.ValuesIn(spec).Select(one => one.Value).Where(IsPath).ToList();
        return UploadFields.Replace(spec, (field, value) => IsPath(value) ? Hash(field, value) : value);

        static bool IsPath(string value) => !UploadFields.IsUpload(value);

        string Hash(string field, string path)
        {
            try
            {
                using var content = File.OpenRead(path);
                var sha256 = Convert.ToHexStringLower(SHA256.HashData(content));
                return UploadName.Join(UploadFields.ChooseName(path, paths), sha256);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                throw new CommandException(ExitCode.Usage, $"{field}: {e.Message}");
            }
        }
    }

    /// <summary>
    /// Returns the hashes of the training and test images, with their labels. Leaves out folders that only the servers have, and data sets with a
    /// name, whose content is fixed.
    /// </summary>
    private static IEnumerable<string> HashImages(SweepSpec spec) =>
        from training in SweepDatasets.ListSources(
            spec,
            Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable)
        )
        where training.Name == KnownDataset.ImageFolder && DatasetPaths.Exists(training.Path!)
        from request in new[] { training, training with { Split = Split.Test, Flip = false } }
        select HashImages(request);

    private static string HashImages(DatasetRequest request)
    {
        try
        {
            return DatasetCatalog.Open(request).Sha256;
        }
        catch (DatasetException) when (request.Split == Split.Test)
        {
            return "no test images"; // if the sweep needs them, the check of its images reports the error
        }
        catch (DatasetException e)
        {
            throw new CommandException(ExitCode.Usage, e.Message.Split('\n'));
        }
    }

    /// <summary>Returns the step and the hash of the checkpoint that the trials start from. Empty if the spec itself says where they start.</summary>
    private static async Task<string> FindSourceAsync(TrialSpec trial, ClusterApi sweeps, CheckpointManifest? start)
    {
        if (trial.HasOrigin || CheckpointAddress.Parse(trial.StartFrom) is not { } address)
        {
            return "";
        }

        if (start is not null)
        {
            return StartFields.FormatOrigin(start.Step, start.StateSha256);
        }

        try
        {
            var sweep = await sweeps.GetSweep(address.Sweep);
            var id = $"{address.ChooseTrial(sweep)}";
            var source = address.Choose(id, await sweeps.ListCheckpoints(id), sweep.Spec.Metric);
            return StartFields.FormatOrigin(source.Step, source.StateSha256);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            throw new CommandException(ExitCode.Usage, $"{StartFields.Field}: {e.Status.Detail}");
        }
    }
}
