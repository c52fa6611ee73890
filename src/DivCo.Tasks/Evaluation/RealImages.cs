using System.Runtime.InteropServices;
using System.Security.Cryptography;
using DivCo.Engine.RandomNumbers;
using DivCo.Images;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.Metrics;

namespace DivCo.Tasks.Evaluation;

/// <summary>The choice of real images: those to compare with, and those that are evaluated instead of generated ones.</summary>
internal static class RealImages
{
    /// <summary>
    /// Returns <paramref name="wanted"/> random indices below <paramref name="count"/>, in ascending order. Returns all indices if
    /// <paramref name="count"/> isn't larger than <paramref name="wanted"/>. The choice is random, because evenly spaced indices could miss some
    /// classes.
    /// </summary>
    public static int[] Choose(int count, int wanted, ulong seed) =>
        wanted >= count
            ? [.. Enumerable.Range(0, count)]
            :
            [
                .. RandomOrder
                    .Shuffle(count, new PhiloxSequence(seed, StreamPurpose.EvaluationDraw), sample: 0, time: 4)
                    .Take(wanted)
                    .Order(),
            ];

    /// <summary>
    /// Returns real images to evaluate in place of generated ones. A class of a folder gets its training images, and an outline of 'fills' gets its
    /// known fillings. For any other input, there is at most one correct image, but an evaluation needs several. So these inputs get the images of
    /// other training rows.
    /// </summary>
    public static StandIn CreateStandIns(Comparison training, Comparison test, ulong seed)
    {
        var stream = new PhiloxSequence(seed, StreamPurpose.EvaluationDraw);
        if (test.Fills is { } fills)
        {
            return RandomFillings(fills, stream);
        }

        return training.Classes is { } labelled
            ? ImagesOfClass(labelled, stream)
            : OtherTargets(training, test, stream);
    }

    /// <summary>
    /// Returns true if the images of <see cref="CreateStandIns"/> are correct for their conditions. Otherwise they come from other conditions, and
    /// metrics that compare the images of one condition mean nothing.
    /// </summary>
    public static bool StandInsFitConditions(Comparison test) => test is { Classes: not null } or { Fills: not null };

    /// <summary>Returns how many of an evaluation's images from <see cref="CreateStandIns"/> are equal to an earlier one.</summary>
    public static int CountRepeats(Comparison training, Comparison test, int samples, ulong seed)
    {
        var copy = CreateStandIns(training, test, seed);
        var image = new float[test.ImageLength];
        var hashes = new HashSet<string>();
        var chunks = EvaluationPlan.Create(test, samples, seed).Chunks;
        foreach (var chunk in chunks)
        {
            for (var i = 0; i < chunk.Rows; i++)
            {
                copy(chunk.Condition, chunk.First + i, image);
                hashes.Add(Convert.ToBase64String(SHA256.HashData(MemoryMarshal.AsBytes(image.AsSpan()))));
            }
        }

        return chunks.Sum(chunk => chunk.Rows) - hashes.Count;
    }

    private static StandIn RandomFillings(Fills fills, PhiloxSequence stream) =>
        (condition, number, chw) =>
        {
            var grey = RandomOrder.Below(Fills.Greys, stream, (uint)condition, (uint)number, time: 5);
            fills.CopyFilling(condition, grey, chw);
        };

    private static StandIn ImagesOfClass(LabelledImages training, PhiloxSequence stream)
    {
        var ofClass = ReverseOfChoose(training.Count, stream)
            .GroupBy(training.Label)
            .ToDictionary(images => images.Key, images => images.ToArray());
        return (condition, number, chw) =>
        {
            var images = ofClass[condition];
            training.CopyImage(images[number % images.Length], chw);
        };
    }

    private static StandIn OtherTargets(Comparison training, Comparison test, PhiloxSequence stream)
    {
        int[][] orders =
        [
            .. training.Names.Select((_, direction) => ReverseOfChoose(training.CountReal(direction), stream)),
        ];
        return (condition, number, chw) =>
        {
            var direction = test.GetDirection(condition);
            var order = orders[direction];
            var position = (condition + ((long)number * test.ConditionCounts[direction])) % order.Length;
            training.ReadReal(training.Names[direction], [order[position]]).Single().CopyTo(chw);
        };
    }

    /// <summary>
    /// Returns all indices in random order. The images that <see cref="Choose"/> would select come last, because they already define the bins of NDB
    /// and JSD.
    /// </summary>
    private static int[] ReverseOfChoose(int count, PhiloxSequence stream) =>
        [.. RandomOrder.Shuffle(count, stream, sample: 0, time: 4).Reverse()];
}
