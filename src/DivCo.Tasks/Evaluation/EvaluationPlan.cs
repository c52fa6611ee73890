using DivCo.Images;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// The batches of images that an evaluation generates. Any process can compute any batch, in any order. Other batch sizes would change the last bits
/// of the results, so all evaluations must use the same batches.
/// </summary>
/// <param name="Chunks">The images that are compared with real ones.</param>
/// <param name="PairConditions">
/// Conditions for which several images are generated: all of each direction, up to 100. These images are compared with each other, and with the
/// correct images for the condition.
/// </param>
internal sealed record EvaluationPlan(IReadOnlyList<SampleChunk> Chunks, IReadOnlyList<int> PairConditions)
{
    /// <summary>Maximum number of images in a batch.</summary>
    public const int Rows = 50;

    /// <summary>The metric <c>l1_best_of_20</c> uses the best of this many images of a condition: the one nearest to the target.</summary>
    public const int NearestOf = 20;

    private const int LeastImages = 10;
    private const int MaxPairConditions = 100;

    /// <summary>MSGAN (Mao et al., CVPR 2019) draws 50 random pairs from 50 images of each condition.</summary>
    private const int MaxPairImages = 50;

    /// <summary>
    /// Number of images of one condition that are compared with each other, at least 2. Fewer images add noise to their mean distance, but no bias.
    /// So a small evaluation saves time here, and not with fewer conditions.
    /// </summary>
    public int PairImages { get; init; } = MaxPairImages;

    /// <summary>
    /// Creates a plan in which <paramref name="samples"/> images are compared with real ones. Up to half as many additional images are compared with
    /// each other, but at least two of each condition.
    /// </summary>
    /// <param name="test">The split that provides the conditions.</param>
    /// <param name="seed">Seed for the random choice of conditions.</param>
    public static EvaluationPlan Create(Comparison test, int samples, ulong seed)
    {
        var counts = test.ConditionCounts;
        List<int> each = [];
        List<int> paired = [];
        foreach (var (direction, conditions) in counts.Index())
        {
            // Both directions of translation get the same number of images, even if the domains differ in size.
            var images = (samples + counts.Count - 1 - direction) / counts.Count;
            if (!test.IsRandom)
            {
                // More images would be repeats, but some metrics need a few.
                images = Math.Min(images, (LeastImages + conditions - 1) / conditions * conditions);
            }

            paired.AddRange(
                RealImages.Choose(conditions, MaxPairConditions, seed).Select(condition => each.Count + condition)
            );
            each.AddRange(
                test.Classes is { } classes ? OfClasses(classes, images) : OfImages(conditions, images, seed)
            );
        }

        return new(Cut([.. each]), paired) { PairImages = Math.Clamp(samples / 2 / paired.Count, 2, MaxPairImages) };
    }

    /// <summary>Creates a plan for images without conditions.</summary>
    public static EvaluationPlan Create(int samples) => new(Cut([samples]), []);

    /// <summary>Splits the images of each condition into batches.</summary>
    /// <param name="counts">Number of images for each condition.</param>
    private static List<SampleChunk> Cut(int[] counts) =>
        [
            .. counts.SelectMany(
                (count, condition) =>
                    Enumerable
                        .Range(0, (count + Rows - 1) / Rows)
                        .Select(chunk => new SampleChunk(
                            condition,
                            chunk * Rows,
                            Math.Min(Rows, count - (chunk * Rows))
                        ))
            ),
        ];

    /// <summary>
    /// Divides the samples among the classes, in the same proportions as the test images. The numbers are rounded, but always add up to
    /// <paramref name="samples"/>.
    /// </summary>
    private static int[] OfClasses(LabelledImages images, int samples)
    {
        var seen = new long[images.Conditions];
        var counts = new int[images.Conditions];
        for (var i = 0; i < images.Count; i++)
        {
            seen[images.Label(i)]++;
        }

        var before = 0L;
        var given = 0;
        for (var label = 0; label < counts.Length; label++)
        {
            before += seen[label];
            counts[label] = (int)(((2 * before * samples) + images.Count) / (2L * images.Count)) - given;
            given += counts[label];
        }

        return counts;
    }

    /// <summary>
    /// Divides the samples among conditions that are rows. If there are more conditions than samples, randomly chosen conditions get one
    /// sample each. Otherwise, all conditions get the same number.
    /// </summary>
    private static int[] OfImages(int conditions, int samples, ulong seed)
    {
        var counts = new int[conditions];
        var chosen = RealImages.Choose(conditions, samples, seed);
        for (var sample = 0; sample < samples; sample++)
        {
            counts[chosen[sample % chosen.Length]]++;
        }

        return counts;
    }
}

/// <summary>A batch of images of one condition.</summary>
/// <param name="First">Index of the batch's first latent, among all latents of the condition.</param>
/// <param name="Rows">Number of images.</param>
internal readonly record struct SampleChunk(int Condition, int First, int Rows);
