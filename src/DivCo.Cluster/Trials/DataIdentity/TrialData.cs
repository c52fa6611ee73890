using DivCo.Cluster.Options;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>SHA-256 hashes of the images that one server has for a trial.</summary>
/// <param name="Train">Hash of the training images. Null if a Python step has its own Dataset.</param>
/// <param name="Test">The <see cref="Dataset.PixelsSha256"/> of the test images. Null if there are none.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record TrialData(string? Train, string? Test)
{
    /// <summary>The <see cref="Dataset.PixelsSha256"/> of the training images.</summary>
    public string? Pixels { get; init; }

    /// <summary>For a folder of images: the size to which they are resized. Null for other data sets.</summary>
    public int? LoadSize { get; init; }

    /// <summary>For a folder of images: true if only the central square of each image is used. Null for other data sets.</summary>
    public bool? Crop { get; init; }

    /// <summary>Reads the images and returns their hashes. Null if the trial can't train on them; the trial itself then reports the reason.</summary>
    internal static TrialData? Read(string sweep, string? identity, TrialSpec trial, ServerOptions options)
    {
        if (PythonStepFields.HasPythonData(trial))
        {
            return new TrialData(Train: null, Test: null);
        }

        var record = new DatasetRecord(
            options.GetSweepFolder(sweep),
            options.DataRoot,
            options.GetClaim(sweep, identity)
        );
        try
        {
            var config = TrainingConfig.Parse(trial, options.LocateUpload);
            var train = record.Open(config, Split.Train);
            return new TrialData(train.Sha256, record.OpenHeldOut(config)?.PixelsSha256)
            {
                Pixels = train.PixelsSha256,
                LoadSize = train.Preparation?.LoadSize,
                Crop = train.Preparation?.Crop,
            };
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException)
        {
            return null;
        }
    }
}
