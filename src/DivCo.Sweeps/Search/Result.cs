namespace DivCo.Sweeps.Search;

/// <summary>The outcome of a trial.</summary>
/// <param name="Score">Lower is better. NaN or infinite if the trial failed, collapsed or has no value yet.</param>
public sealed record Result(int Index, Point Point, double Score)
{
    internal double ScoreOrWorst => double.IsFinite(Score) ? Score : double.PositiveInfinity;
}
