using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The rule that a search on an image-folder chooses its winner on validation images. On training images, a copier would win.</summary>
public static class SearchValidation
{
    /// <summary>Refuses a search with too few validation images, unless it sets <c>dataset.validation</c> to 0. Sweeps without <c>dataset.split_version</c> are older than this rule.</summary>
    /// <param name="spec">A complete spec. For a new sweep, the result of <see cref="KeepHoldOut"/>.</param>
    /// <param name="request">Training images of one of its trials.</param>
    /// <exception cref="DatasetException">The search is refused, or the images can't be used.</exception>
    public static void Require(SweepSpec spec, DatasetRequest request)
    {
        var fields = new FieldValues(spec);
        var needsImages = request.Validation > 0 || fields.IsSet(SplitFields.HoldOut);
        var applies = fields.IsSet(SplitFields.Version) && needsImages && TrialCount.IsSearch(spec);
        if (applies && CountImages(request) is < HeldOutShare.LeastImages and var count)
        {
            var each = request.Kind == DatasetKind.ImageDomains ? " of each domain" : "";
            var advice =
                count > 0 && request.Validation == 0
                    ? "add images to its validation set" // a share can't be combined with a validation set of the user's
                    : $"add images, or set a larger share aside, such as {SplitFields.Validation}: 0.3";
            throw new DatasetException(
                $"{SplitFields.Validation}: a search needs {HeldOutShare.LeastImages} validation images{each} to choose its winner, but {request.Path} gives {count}; "
                    + $"{advice}. To rank the trials on their training images, set {SplitFields.Validation}: 0"
            );
        }
    }

    /// <summary>Returns the complete spec, but with a <c>hold_out: false</c> that the user has given without a share. Otherwise it would look like a share of 0.</summary>
    public static SweepSpec KeepHoldOut(ResolvedSpec spec)
    {
        var given = new FieldValues(spec.Given);
        var complete = spec.Complete.Clone();
        if (spec.Given.Trial?.Dataset is { HasHoldOut: true, HoldOut: false } && !given.IsSet(SplitFields.Validation))
        {
            complete.Trial.Dataset.HoldOut = false;
        }

        return complete;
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
