namespace DivCo.Workers;

/// <summary>The reason why a GPU hasn't passed its <see cref="GpuTest"/>.</summary>
/// <param name="HasHung">True if the test didn't end in time.</param>
public sealed record GpuTestFailure(string Message, bool HasHung = false);
