using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>
/// The record of the images of a sweep that has no validation set. Once its folder has grown, a share of it would be set aside, and that would
/// include images which the weights have seen.
/// </summary>
/// <param name="sweep">The sweep that has trained on the images.</param>
public sealed class TrainedImages(SweepFolder sweep)
{
    /// <summary>Any usual share of a larger folder has some of so many images.</summary>
    private const int MostImages = 1000;

    private string Path => DatasetFile.Locate(sweep, "trained images");

    /// <summary>Records the images, unless another worker was faster.</summary>
    /// <exception cref="IOException">The record can't be written.</exception>
    public void Write(Func<Dataset> openTraining, SweepClaim? claim)
    {
        if (!File.Exists(Path))
        {
            string[] hashes = [.. openTraining().ListImages().Take(MostImages).SelectMany(image => image.Hashes)];
            DatasetFile.Write(sweep, Path, hashes, overwrite: false, claim);
        }
    }

    /// <summary>Gives the record to a new folder, in which the sweep's weights go on.</summary>
    /// <exception cref="IOException">The record can't be written.</exception>
    /// <exception cref="DatasetException">The record can't be read.</exception>
    public void CopyTo(SweepFolder successor)
    {
        if (DatasetFile.Read<string[]>(sweep, Path) is { } hashes)
        {
            DatasetFile.Write(successor, new TrainedImages(successor).Path, hashes, overwrite: true, claim: null);
        }
    }

    /// <summary>Refuses to measure the sweep's weights on validation images that are in the record.</summary>
    /// <exception cref="DatasetException">The validation set has such images, or can't be read.</exception>
    public void RequireUnseen(Func<Dataset?> openValidation)
    {
        if (DatasetFile.Read<HashSet<string>>(sweep, Path) is not { } trained)
        {
            return;
        }

        var seen = (openValidation()?.ListImages() ?? []).Where(image => trained.Overlaps(image.Hashes)).ToList();
        if (seen.Count > 0)
        {
            var names = CountText.List(seen.ConvertAll(image => image.Name), most: 3);
            throw new DatasetException(
                $"{SplitFields.Validation}: {sweep.Id} had no validation set, and has trained on images that would now validate it: {names}; "
                    + "put only new images into a folder val, or name them with {train|val} in the patterns. "
                    + $"To go on without a validation set, use another id, with start_from: {sweep.Id} and {SplitFields.Validation}: 0"
            );
        }
    }
}
