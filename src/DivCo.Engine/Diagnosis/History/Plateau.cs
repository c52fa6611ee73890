namespace DivCo.Engine.Diagnosis;

/// <summary>The best value of a trial's metric, and the checkpoints since. It's part of the trial's state, so it survives any failure.</summary>
/// <param name="Step">The step of the last checkpoint that counts.</param>
/// <param name="Best">NaN until a checkpoint has a finite value.</param>
/// <param name="Length">Number of checkpoints since the best one.</param>
public sealed record Plateau(int Step, int BestStep, double Best, int Length)
{
    public static Plateau None { get; } = new(Step: 0, BestStep: 0, double.NaN, Length: 0);
}
