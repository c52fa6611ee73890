using DivCo.Engine.RandomNumbers;

namespace DivCo.Tasks.Evaluation.Metrics;

/// <summary>Random permutations and numbers that depend only on a Philox stream.</summary>
internal static class RandomOrder
{
    /// <summary>Returns the numbers 0 to count - 1 in random order (Fisher-Yates shuffle).</summary>
    /// <param name="time">Selects random numbers from the stream, together with <paramref name="sample"/>.</param>
    public static int[] Shuffle(int count, PhiloxSequence stream, uint sample, uint time = 0)
    {
        var order = Enumerable.Range(0, count).ToArray();
        for (var last = count - 1; last > 0; last--)
        {
            var other = Below(last + 1, stream, sample, (uint)last, time);
            (order[last], order[other]) = (order[other], order[last]);
        }

        return order;
    }

    /// <summary>Returns a random number in [0, bound). The bias is below 2^-20 for bounds up to 2^32.</summary>
    public static int Below(int bound, PhiloxSequence stream, uint sample, uint element, uint time = 0) =>
        (int)(PhiloxSequence.ToUniform(stream.Bits(time, sample, 0, element)) * bound);
}
