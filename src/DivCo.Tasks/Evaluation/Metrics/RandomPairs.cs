using DivCo.Engine.RandomNumbers;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>Random pairs of different images of a condition, for the mean perceptual distance.</summary>
internal static class RandomPairs
{
    /// <summary>Draws each pair independently, so a pair can occur more than once.</summary>
    /// <param name="images">Number of images, at least 2.</param>
    public static (int One, int Other)[] Draw(int images, int pairs, ulong seed, int condition)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(images, 2);
        var stream = new PhiloxSequence(seed, StreamPurpose.EvaluationDraw);
        var drawn = new (int, int)[pairs];
        for (var i = 0; i < pairs; i++)
        {
            var one = RandomOrder.Below(images, stream, (uint)condition, (uint)(2 * i), time: 3);
            var other = RandomOrder.Below(images - 1, stream, (uint)condition, (uint)((2 * i) + 1), time: 3);
            drawn[i] = (one, other >= one ? other + 1 : other);
        }

        return drawn;
    }
}
