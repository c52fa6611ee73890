using System.Security.Cryptography;
using System.Text;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The maker of a <see cref="SweepCall"/>. It separates the settings, by which a sweep is found, from the content of the files that they name.</summary>
internal static class CallObserver
{
    /// <summary>Reads the images, the labels and the modules of a sweep.</summary>
    /// <param name="file">A sweep without errors, after the check of its step.</param>
    /// <param name="origin">The result of <see cref="FindOriginAsync"/>.</param>
    /// <exception cref="CommandException">A file can't be read.</exception>
    public static SweepCall Observe(SweepFile file, string? origin)
    {
        var spec = SweepDefaults.Apply(file.Spec);
        var settings = RemovePlaces(spec);

        // Suggested steps may be measured or counted later, so they don't stand for the same sweep as given ones.
        string[] counted = CheckpointSteps.DependOnStep(file.Spec) ? [CheckpointSteps.Path] : [];
        NamedInput[] start = origin is null ? [] : [new(InputUse.Training, "the weights of start_from", origin)];
        var paths = SweepCall
            .ListPathArguments(spec)
            .Select(one => new NamedInput(InputUse.Place, $"arguments.{one.Name}", one.Path.StringValue));
        return new(Hash([SweepDocument.Write(settings), .. file.Suggestions.Keys, .. counted]), HashTraining(settings))
        {
            Step = file.Observations,
            Bundles = [.. PythonStepFields.ListSteps(spec).Select(step => step.Value)],
            Inputs = [.. ObserveImages(spec), .. ObserveModules(file), .. start, .. paths],
        };
    }

    /// <summary>Returns the <see cref="SweepCall.Training"/> of a sweep. It needs no check of the step.</summary>
    public static string DescribeTraining(SweepSpec spec) => HashTraining(RemovePlaces(SweepDefaults.Apply(spec)));

    /// <summary>Returns the step and the hash of the checkpoint that the trials start from. Null if they start at step 0.</summary>
    /// <param name="start">The recomputed step that <c>start_from</c> names. Null if there is none.</param>
    /// <exception cref="CommandException">The checkpoint doesn't exist.</exception>
    public static async Task<string?> FindOriginAsync(TrialSpec? trial, ClusterApi sweeps, CheckpointManifest? start)
    {
        if (CheckpointAddress.Parse(trial?.StartFrom ?? "") is not { } address)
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

    /// <summary>Returns the <see cref="SweepCall.Training"/> that a call would have with other shards.</summary>
    public static string HashTrainingWith(SweepSpec given, int shards)
    {
        var spec = SweepDefaults.Apply(given);
        ParameterPath.Set(spec.Trial, "shards.data", shards);
        return HashTraining(RemovePlaces(spec));
    }

    /// <summary>Returns a copy of a spec without hashes and places. A folder that only the servers have keeps its path, because nothing else names it.</summary>
    private static SweepSpec RemovePlaces(SweepSpec spec)
    {
        var settings = UploadFields.ReplaceValues(spec, value => Path.GetFileName(UploadName.Split(value).Name));
        if (spec.Trial.Dataset is { HasPath: true, Path: var images } && DatasetPaths.Exists(images))
        {
            settings.Trial.Dataset.ClearPath();
        }

        foreach (var (_, path) in SweepCall.ListPathArguments(settings))
        {
            path.StringValue = File.Exists(path.StringValue) ? $"/{Path.GetFileName(path.StringValue)}" : "/";
        }

        return settings;
    }

    private static string HashTraining(SweepSpec settings)
    {
        var search = new SweepSpec
        {
            Name = settings.Name,
            Seed = settings.Seed,
            Method = settings.Method,
            Parameters = { settings.Parameters },
            EarlyTerminate = settings.EarlyTerminate,
        };
        var trial = settings.Trial;
        var key = ResultReuse.KeyOf(trial, code: $"{TrainingWay.Of(settings).Runtime}");
        return Hash([SweepDocument.Write(search), key, trial.StartFrom, trial.Dataset?.Path ?? ""]);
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
    private static NamedInput[] ObserveImages(SweepSpec spec)
    {
        var training = SweepDatasets
            .ListSources(spec, Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable))
            .Where(request => request.Name == KnownDataset.ImageFolder && DatasetPaths.Exists(request.Path!))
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
                new(InputUse.Measuring, $"the test images of {DatasetFields.Path}", Hash(test.Select(HashImages))),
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
            return DatasetCatalog.Open(request).Sha256;
        }
        catch (DatasetException) when (request.Split == Split.Test)
        {
            return "no test images"; // if the sweep needs them, the check of its images reports the error
        }
    }

    private static string Hash(IEnumerable<string> lines) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', lines))));
}
