namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>Pixel distances between two images of the same size.</summary>
internal static class PixelDistance
{
    /// <summary>Returns sqrt(mean((one - other)^2)).</summary>
    public static double RootMeanSquare(ReadOnlySpan<float> one, ReadOnlySpan<float> other) =>
        Math.Sqrt(SumSquares(one, other) / one.Length);

    /// <summary>Returns sum((one - other)^2). It's accumulated in float64 and in pixel order, so every machine gets the same bits.</summary>
    public static double SumSquares(ReadOnlySpan<float> one, ReadOnlySpan<float> other)
    {
        double sum = 0;
        for (int i = 0; i < one.Length; i++)
        {
            double difference = (double)one[i] - other[i];
            sum += difference * difference;
        }

        return sum;
    }

    /// <summary>Returns the L1 distance, mean(|one - other|). The sum is accumulated in float64 and in pixel order.</summary>
    public static double MeanAbsolute(ReadOnlySpan<float> one, ReadOnlySpan<float> other)
    {
        double sum = 0;
        for (int i = 0; i < one.Length; i++)
        {
            sum += Math.Abs((double)one[i] - other[i]);
        }

        return sum / one.Length;
    }
}
