using DivCo.Tasks.Data;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>Finds out which of the known modes of a synthetic data set an image shows.</summary>
internal static class ModeCoverage
{
    /// <summary>
    /// Returns the root-mean-square pixel distance below which an image counts as showing a mode. It's half the smallest distance between
    /// two modes of the same class, so no image can show two.
    /// </summary>
    public static double HitDistance(Modes modes)
    {
        double smallest = double.PositiveInfinity;
        for (int label = 0; label < modes.Classes; label++)
        {
            for (int mode = 1; mode < Modes.ModesPerClass; mode++)
            {
                for (int other = 0; other < mode; other++)
                {
                    smallest = Math.Min(
                        smallest,
                        PixelDistance.RootMeanSquare(modes.Centre(label, mode), modes.Centre(label, other))
                    );
                }
            }
        }

        return smallest / 2;
    }

    /// <summary>
    /// Returns the index of the known grey that is nearest to the filling of a shape. Null if none is near enough. Any uniform filling between the
    /// darkest and the lightest known grey counts. Stripes don't count, and neither does a filling that doesn't follow the outline.
    /// </summary>
    public static int? GreyOf(ReadOnlySpan<float> image, int condition, Fills fills)
    {
        const double within = 0.4; // allowed mean error over the pixels of the shape; neighbouring greys are 0.46 apart
        var nearest = 0;
        var distance = double.PositiveInfinity;
        var filling = new float[fills.ImageLength];
        for (var grey = 0; grey < Fills.Greys; grey++)
        {
            fills.CopyFilling(condition, grey, filling);
            if (PixelDistance.MeanAbsolute(image, filling) is var found && found < distance)
            {
                nearest = grey;
                distance = found;
            }
        }

        return distance < within * fills.Share(condition) ? nearest : null;
    }

    /// <summary>Returns the mode of the class that the image shows. Null if it shows none. No image is close enough to two modes.</summary>
    public static int? ModeOf(ReadOnlySpan<float> image, int label, Modes modes, double within)
    {
        for (int mode = 0; mode < Modes.ModesPerClass; mode++)
        {
            if (PixelDistance.RootMeanSquare(image, modes.Centre(label, mode)) < within)
            {
                return mode;
            }
        }

        return null;
    }
}
