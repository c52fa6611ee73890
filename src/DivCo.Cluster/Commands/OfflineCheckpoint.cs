using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Export;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Commands;

/// <summary>
/// A checkpoint that is used without the cluster that made it. All its files were verified, including the one that describes the trial.
/// </summary>
internal sealed record OfflineCheckpoint(
    string Path,
    CheckpointManifest Manifest,
    TrainingConfig Config,
    TrainingSnapshot Snapshot
)
{
    private const string TrialName = "trial.json";
    private const int MaxTrialBytes = 1 << 20;

    private string Advice =>
        Config.Dataset.Path is null ? "" : "; to name the folder of the images that it was trained on, use --dataset";

    /// <param name="path">Path of the checkpoint's folder.</param>
    /// <exception cref="OfflineException">The checkpoint can't be used. The message names the file, the problem and the solution.</exception>
    public static OfflineCheckpoint Open(string path)
    {
        var folder = System.IO.Path.TrimEndingDirectorySeparator(System.IO.Path.GetFullPath(path));
        var file = System.IO.Path.Combine(folder, TrialName);
        if (!Directory.Exists(folder))
        {
            throw new OfflineException($"there is no checkpoint folder {folder}");
        }

        if (!File.Exists(file))
        {
            throw new OfflineException(
                $"{folder} is not a checkpoint: it has no {TrialName}; give a folder such as results/<sweep>/trials/0/checkpoints/step-000200-e1"
            );
        }

        try
        {
            if (new FileInfo(file).Length > MaxTrialBytes)
            {
                throw new InvalidDataException($"has more than {MaxTrialBytes} bytes");
            }

            // Don't rely on the trial's settings until Verify has checked this file against the manifest.
            var trial = TrialFile.Read(File.ReadAllText(file));
            var checkpoints = new CheckpointFolder(System.IO.Path.GetDirectoryName(folder)!);
            var hash = TrialHash.Of(trial);
            var manifest = checkpoints.Verify(folder, hash, anyName: true);
            var config = TrainingConfig.Parse(trial, sha256 =>
                System.IO.Path.Combine(folder, CheckpointFolder.NetworkFile(sha256))
            );

            // Crop images as in training, even if the image folder has changed since.
            var dataset = config.Dataset with { Crop = manifest.Crop ?? config.Dataset.Crop };
            return new OfflineCheckpoint(
                folder,
                manifest,
                config with
                {
                    Dataset = dataset,
                },
                checkpoints.Load(folder, hash, anyName: true)
            );
        }
        catch (InvalidDataException e)
        {
            throw new OfflineException($"{file} {e.Message}", e);
        }
        catch (Exception e)
            when (e is CheckpointException or IOException or UnauthorizedAccessException or TrainingConfigException)
        {
            throw new OfflineException(e.Message, e);
        }
    }

    /// <summary>Returns this checkpoint with the path at which its image folder is now.</summary>
    /// <param name="given">The folder that the user named. Null to look in the places that the checkpoint's sweep knows.</param>
    /// <param name="original">Path of the checkpoint in the results, if this one is a download. Otherwise null.</param>
    public OfflineCheckpoint LocateImages(string? given, string? original, string? dataRoot)
    {
        if (given is not null && Config.Dataset.Path is null)
        {
            throw new OfflineUsageException(
                $"--dataset {given}: only for image folders, but the trial was trained on {Config.Dataset.Name}; remove the option"
            );
        }

        try
        {
            var sweep = System.IO.Path.GetFullPath("../../../..", System.IO.Path.GetFullPath(original ?? Path));
            var path = given is null
                ? new DatasetPlaces(sweep).Locate(
                    DatasetRequest.For(Config, Split.Train, dataRoot),
                    Manifest.DatasetSha256
                )
                : System.IO.Path.GetFullPath(given);
            return this with { Config = Config with { Dataset = Config.Dataset with { Path = path } } };
        }
        catch (DatasetException e)
        {
            throw new OfflineException(e.Message, e);
        }
    }

    /// <summary>Returns the images that the trial was trained on, or those held back for testing.</summary>
    /// <exception cref="OfflineException">The images are missing or damaged, or aren't those that the trial was trained on.</exception>
    public Dataset OpenDataset(Split split, string? dataRoot)
    {
        try
        {
            var training = DatasetCatalog.Open(Config, Split.Train, dataRoot);
            if (Manifest.DatasetSha256 is { } trainedOn && trainedOn != training.Sha256)
            {
                throw new OfflineException(
                    $"{Path} was trained on {training.Name} with SHA-256 {trainedOn}, but {Config.Dataset.Path ?? training.Name} has {training.Sha256}{Advice}"
                );
            }

            return split == Split.Train ? training : DatasetCatalog.Open(Config, Split.Test, dataRoot);
        }
        catch (DatasetException e) when (!e.IsWithoutTestImages)
        {
            throw new OfflineException(e.Message.TrimEnd('.') + Advice, e);
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException)
        {
            throw new OfflineException(e.Message, e);
        }
    }

    /// <exception cref="OfflineException">The weights don't fit the networks, or the data set doesn't fit the model.</exception>
    public TrainedModel CreateModel(Dataset dataset)
    {
        try
        {
            return new TrainedModel(Config, dataset, Snapshot, Path, ComputeDevice.Cpu);
        }
        catch (Exception e) when (e is CheckpointException or TrainingConfigException)
        {
            throw new OfflineException(e.Message, e);
        }
    }
}
