using System.Globalization;
using System.IO.Hashing;
using System.Text;

namespace DivCo.Images.Folders;

/// <summary>The number of validation images that each class or domain of a folder gives.</summary>
public static class HeldOutShare
{
    /// <summary>Fewer held-out images than this don't show how real images vary, so the default metric uses training images.</summary>
    public const int LeastImages = 10;

    private const int MostHeldOut = 1000;

    private const decimal UsualShare = 0.1m;

    /// <summary>Returns the share for <c>dataset.hold_out</c>. 0 if its images would be too few to judge by.</summary>
    /// <param name="parts">The classes or the domains, with their numbers of images.</param>
    internal static double Choose(IReadOnlyList<(string Name, int Images)> parts, DatasetRequest request)
    {
        var areDomains = request.Kind == DatasetKind.ImageDomains;
        var share = Math.Round((decimal)MostHeldOut / parts.Sum(part => part.Images), 3);
        if (areDomains && !request.HasFirstSplit)
        {
            var ofSmaller = (decimal)LeastImages / parts.Min(part => part.Images);
            share = Math.Max(share, Math.Round(ofSmaller, 3, MidpointRounding.ToPositiveInfinity));
        }

        var chosen = (double)Math.Clamp(share, 0.001m, UsualShare);
        var counts = Divide(parts, request with { Validation = chosen });
        return (areDomains ? counts.Min() : counts.Sum()) >= LeastImages ? chosen : 0;
    }

    /// <summary>Returns each part's number of validation images for <c>dataset.validation</c>. Each keeps at least one for the training.</summary>
    /// <inheritdoc cref="Choose" path="/param"/>
    internal static int[] Divide(IReadOnlyList<(string Name, int Images)> parts, DatasetRequest request)
    {
        // In binary, 0.29 times 100 would be less than 29. A cast to decimal would keep that error.
        var share = decimal.Parse($"{request.Validation:G15}", NumberStyles.Float);

        // Each domain is measured by itself.
        return request.HasFirstSplit || request.Kind == DatasetKind.ImageDomains
            ? [.. parts.Select(part => (int)(share * part.Images))]
            : Apportion(parts, (int)(share * parts.Sum(part => part.Images)));
    }

    /// <summary>
    /// Divides a total among classes in proportion to their sizes. A hash of its name decides where a class rounds up, so small classes
    /// get their share too, on average.
    /// </summary>
    private static int[] Apportion(IReadOnlyList<(string Name, int Images)> classes, int total)
    {
        var seats =
            from one in classes.Index()
            let offset = XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(one.Item.Name)) / (double)ulong.MaxValue
            from number in Enumerable.Range(0, Math.Min(one.Item.Images - 1, total))
            orderby (number + offset) / one.Item.Images
            select one.Index;
        var counts = new int[classes.Count];
        foreach (var index in seats.Take(total))
        {
            counts[index]++;
        }

        return counts;
    }
}
