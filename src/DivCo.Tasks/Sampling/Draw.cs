namespace DivCo.Tasks.Sampling;

/// <summary>A sample to make.</summary>
/// <param name="Condition">Identifies what the sample depends on: its class, or its row.</param>
/// <param name="Number">Distinguishes the samples of one condition.</param>
internal readonly record struct Draw(DataRow Row, int Condition, int Number);
