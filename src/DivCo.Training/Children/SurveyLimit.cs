namespace DivCo.Training.Children;

/// <summary>The size of the sample that a child reads of its step's Dataset. It stops at the first of the two limits.</summary>
/// <param name="Rows">The most rows of each split.</param>
public sealed record SurveyLimit(int Rows, double Seconds)
{
    /// <summary>The sample before a training.</summary>
    public static SurveyLimit Quick { get; } = new(Rows: 5_000, Seconds: 5);

    /// <summary>The sample of <c>divco validate</c>.</summary>
    public static SurveyLimit Thorough { get; } = new(Rows: 200_000, Seconds: 60);

    /// <summary>The sample that decides whether the values fit the step. It's small, so that all workers read the same rows.</summary>
    internal static SurveyLimit Ranges { get; } = new(Rows: 32, Seconds: 30);
}
