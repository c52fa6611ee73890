using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Sampling;

namespace DivCo.Training.Tests.Evaluation;

/// <summary>The images that built-in tasks compare.</summary>
internal static class Comparisons
{
    public static Comparison For(Dataset data, bool isRandom = true) =>
        new(SampleProbe.ForBuiltIn(data, isRandom, rows: 1), new DataRows(data));

    /// <inheritdoc cref="RealImages.CreateStandIns"/>
    public static StandIn CreateStandIns(Dataset training, Dataset test, ulong seed) =>
        RealImages.CreateStandIns(For(training), For(test), seed);

    /// <inheritdoc cref="RealImages.CountRepeats"/>
    public static int CountRepeats(Dataset training, Dataset test, int samples, ulong seed) =>
        RealImages.CountRepeats(For(training), For(test), samples, seed);
}
