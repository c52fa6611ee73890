namespace DivCo.Images.Folders;

/// <summary>The default share of validation images, for <c>divco init</c> and for a sweep file that names none.</summary>
public static class HeldOutShare
{
    /// <summary>Fewer held-out images than this don't show how real images vary, so the default metric uses training images.</summary>
    public const int LeastImages = 10;

    private const int MostHeldOut = 1000;

    /// <summary>Returns the value of <c>dataset.validation</c> for a folder without test images. 0 if they would be too few to judge by.</summary>
    /// <param name="parts">Number of images of each class or domain.</param>
    public static decimal Choose(IReadOnlyList<int> parts, bool areDomains)
    {
        var share = Math.Clamp(Math.Round((decimal)MostHeldOut / parts.Sum(), 3), 0.001m, 0.1m);
        var counts = parts.Select(images => (int)(share * images)).ToList();
        var fewest = areDomains ? counts.Min() : counts.Sum();
        return fewest >= LeastImages ? share : 0;
    }
}
