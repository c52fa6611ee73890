namespace DivCo.Engine.Diagnosis;

/// <summary>An update that has changed nothing, because its gradient or its changes to buffers weren't finite.</summary>
/// <param name="Step">The update's step, counted from 1.</param>
/// <param name="Streak">Number of times in a row that this update was skipped, including this one.</param>
public sealed record SkippedUpdate(int Step, string Update, UpdateOutcome Outcome, int Streak);
