namespace DivCo.Collectives.Exchange;

/// <summary>Time that a rank has spent in collectives since it joined.</summary>
/// <param name="Whole">Total time in collectives.</param>
/// <param name="Waited">The part of that time in which the rank waited for messages of its peers, including their transfer.</param>
public readonly record struct ExchangeTime(TimeSpan Whole, TimeSpan Waited);
