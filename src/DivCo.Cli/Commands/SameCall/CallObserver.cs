using System.Security.Cryptography;
using System.Text;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The maker of a <see cref="SweepCall"/>. It separates the settings, by which a sweep is found, from the content of the files that they name.</summary>
internal static class CallObserver
{
    /// <summary>Reads the images, the labels and the modules of a sweep.</summary>
    /// <param name="file">A sweep without errors, after the check of its step.</param>
    /// <exception cref="CommandException">A file can't be read.</exception>
    public static SweepCall Observe(SweepFile file) => Observe(file, ImageReader.Latest);

    /// <inheritdoc cref="Observe(SweepFile)"/>
    public static SweepCall Observe(SweepFile file, ImageReader reader)
    {
        var spec = file.Resolved.Complete;
        var paths = SettingChanges
            .ListPathArguments(spec)
            .Select(one => new NamedInput(InputUse.Place, $"arguments.{one.Name}", one.Path.StringValue));
        return new(HashSettings(file))
        {
            Given = ListGiven(file),
            Step = file.Observations,
            Bundles = [.. PythonStepFields.ListSteps(spec).Select(step => step.Value)],
            ImageReader = reader.Version,
            Inputs = [.. ObserveImages(spec, reader), .. ObserveModules(file), .. paths],
        };
    }

    /// <summary>Returns the <see cref="SweepCall.Given"/> of a sweep.</summary>
    public static List<string> ListGiven(SweepFile file) =>
        [
            .. from path in ParameterPath.In(file.Spec.Trial).Except(file.Suggestions.Keys)
            where file.Spec.Trial is { } trial && ParameterPath.Get(trial, path) is not null
            select $"trial.{path}",
        ];

    /// <summary>Returns false for a path that tells experiments apart: a file in an argument, or images that only the servers have.</summary>
    public static bool IsPlace(SweepSpec spec, string path) =>
        path == Path.TrimEndingDirectorySeparator(spec.Trial.Dataset?.Path ?? "")
            ? DatasetPaths.Exists(path)
            : !File.Exists(path);

    /// <summary>Returns the <see cref="SweepCall.Settings"/> of a sweep.</summary>
    public static string HashSettings(SweepFile file)
    {
        var spec = file.Resolved.Complete;
        var settings = SettingChanges.RemoveHashes(SettingChanges.WithResourcesOf(spec, new() { Name = spec.Name }));
        if (settings.Trial.Dataset is { HasPath: true } images && IsPlace(spec, images.Path))
        {
            images.ClearPath();
        }

        foreach (var (_, path) in SettingChanges.ListPathArguments(settings))
        {
            path.StringValue = IsPlace(spec, path.StringValue) ? "/" : $"/{Path.GetFileName(path.StringValue)}";
        }

        return Hash([YamlText.Canonicalize(SweepDocument.Write(settings))]);
    }

    /// <summary>Returns the step and the hash of the checkpoint that the trials start from. Null if they start at step 0.</summary>
    /// <param name="start">The recomputed step that <c>start_from</c> names. Null if there is none.</param>
    /// <exception cref="CommandException">The checkpoint doesn't exist.</exception>
    public static async Task<string?> FindOriginAsync(TrialSpec? trial, ClusterApi sweeps, CheckpointManifest? start)
    {
        if (CheckpointAddress.ParseStart(trial?.StartFrom ?? "") is not { } address)
        {
            return null;
        }

        if (trial!.HasOrigin)
        {
            return trial.Origin;
        }

        if (start is not null)
        {
            return StartFields.FormatOrigin(start.Step, start.StateSha256);
        }

        try
        {
            var sweep = await sweeps.GetSweepAsync(address.Sweep);
            var id = $"{address.ChooseTrial(sweep)}";
            var source = address.Choose(id, await sweeps.ListCheckpointsAsync(id), sweep.Spec.Goal.FirstOrDefault());
            return StartFields.FormatOrigin(source.Step, source.StateSha256);
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            throw new CommandException(ExitCode.Usage, $"{StartFields.Field}: {e.Status.Detail}");
        }
    }

    private static IEnumerable<NamedInput> ObserveModules(SweepFile file)
    {
        var steps = PythonStepFields.ListSteps(file.Spec).ToList();
        foreach (var (field, value) in UploadFields.ValuesIn(file.Spec))
        {
            // The observations cover a step's file, but not which of its classes trains.
            var isStep = steps.Exists(step => step.Value == value);
            var content =
                isStep && file.Observations is not null ? UploadName.Split(value).Name : HashModule(field, value);
            yield return new(isStep ? InputUse.Training : InputUse.Measuring, field, content);
        }
    }

    private static string HashModule(string field, string value)
    {
        try
        {
            if (UploadFields.IsUpload(value))
            {
                return BundleStore.Find(value) is { } bundle
                    ? CodeBundle.Read(bundle).Identity
                    : UploadFields.HashOf(value);
            }

            using var content = File.OpenRead(value);
            return Convert.ToHexStringLower(SHA256.HashData(content));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            throw new CommandException(ExitCode.Usage, $"{field}: {e.Message}");
        }
    }

    /// <summary>Hashes all images and labels. Leaves out folders that only the servers have, and data sets with a name, whose content is fixed.</summary>
    private static NamedInput[] ObserveImages(SweepSpec spec, ImageReader reader)
    {
        var training = SweepDatasets
            .ListSources(spec, Environment.GetEnvironmentVariable(KnownDataset.RootVariable))
            .Where(request => request.Name == KnownDataset.ImageFolder && DatasetPaths.Exists(request.Path!))
            .Select(request => request with { Reader = reader })
            .ToList();
        if (training.Count == 0)
        {
            return [];
        }

        try
        {
            var test = training.Select(request => request with { Split = Split.Test, Flip = false });
            return
            [
                new(
                    InputUse.Training,
                    $"the training images of {DatasetFields.Path}",
                    Hash(training.Select(HashImages))
                ),
                new(
                    InputUse.Measuring,
                    $"the validation images of {DatasetFields.Path}",
                    Hash(test.Select(HashImages))
                ),
            ];
        }
        catch (DatasetException)
        {
            return []; // the check of the images refuses the sweep, with a full report
        }
    }

    private static string HashImages(DatasetRequest request)
    {
        try
        {
            return BuiltInHalf.OpenImages(request).Sha256;
        }
        catch (DatasetException) when (request.Split == Split.Test)
        {
            return "no validation images"; // if the sweep needs them, the check of its images reports the error
        }
    }

    private static string Hash(IEnumerable<string> lines) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', lines))));
}
