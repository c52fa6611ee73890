namespace DivCo.Engine.Diagnosis;

/// <summary>Skips that end a trial.</summary>
/// <param name="First">The earliest of them.</param>
/// <param name="Reason">A clause that says which skips they are.</param>
public sealed record SkipExcess(SkippedUpdate First, string Reason);
