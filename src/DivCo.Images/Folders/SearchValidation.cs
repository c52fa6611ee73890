using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The rule that a search on an image-folder chooses its winner on validation images. On training images, a copier would win.</summary>
public static class SearchValidation
{
    /// <summary>Refuses a search that wants validation images, but has too few. Sweeps without <c>dataset.split_version</c> are older than this rule.</summary>
    /// <param name="spec">A complete spec.</param>
    /// <param name="request">Training images of one of its trials.</param>
    /// <exception cref="DatasetException">The search is refused, or the images can't be used.</exception>
    public static void Require(SweepSpec spec, DatasetRequest request)
    {
        var applies =
            new FieldValues(spec).IsSet(SplitFields.Version)
            && (request.HoldsOut || request.Validation > 0)
            && TrialCount.IsSearch(spec);
        if (applies && CountImages(request) is < HeldOutShare.LeastImages and var count)
        {
            var each = request.Kind == DatasetKind.ImageDomains ? " of each domain" : "";
            throw new DatasetException(
                $"{SplitFields.Validation}: a search needs {HeldOutShare.LeastImages} validation images{each} to choose its winner, but {request.Path} gives {count}; "
                    + $"add images, or set a larger share aside, such as {SplitFields.Validation}: 0.3. "
                    + $"To rank the trials on their training images, set {SplitFields.Validation}: 0"
            );
        }
    }

    private static int CountImages(DatasetRequest request)
    {
        try
        {
            var images = ImageFolder.Find(request with { Split = Split.Test, Flip = false }).Open().ToDataset();
            return images is ImageDomains domains
                ? Math.Min(domains.CountA, domains.CountB)
                : ((ConditionedImages)images).Count;
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            return 0;
        }
    }
}
