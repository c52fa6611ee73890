namespace DivCo.Engine.Checkpoints;

/// <summary>The start of a loop whose setup has seeded PyTorch itself. It shows whether the trial's seed has had any effect.</summary>
/// <param name="Checksum">Covers the initial weights, and PyTorch's generator after the setup.</param>
/// <param name="Place">The user's line that has set the seed, such as train.py:12. Empty if a library has.</param>
public sealed record SeededStart(string Checksum, string Place);
