using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Search;

/// <summary>The next trial, with the reason for choosing it.</summary>
/// <param name="Parameters">Drawn values, by their path below trial.</param>
/// <param name="Reason">The reason, as shown to users.</param>
public sealed record Proposal(IReadOnlyDictionary<string, Value> Parameters, string Reason);
