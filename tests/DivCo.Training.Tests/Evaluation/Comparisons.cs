using DivCo.Images;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Sampling;

namespace DivCo.Training.Tests.Evaluation;

/// <summary>The images that built-in tasks compare.</summary>
internal static class Comparisons
{
    public static Comparison For(Dataset data, bool isRandom = true) => new(new DataRows(data), isRandom);

    /// <inheritdoc cref="RealImages.CreateStandIns"/>
    public static StandIn CreateStandIns(Dataset training, Dataset test, ulong seed) =>
        RealImages.CreateStandIns(For(training), For(test), seed);

    /// <inheritdoc cref="RealImages.CountRepeats"/>
    public static int CountRepeats(Dataset training, Dataset test, int samples, ulong seed) =>
        RealImages.CountRepeats(For(training), For(test), samples, seed);
}
