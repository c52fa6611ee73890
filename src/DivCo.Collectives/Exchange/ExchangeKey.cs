namespace DivCo.Collectives.Exchange;

/// <summary>
/// A secret that all processes of a cluster know. Each process sends it as a bearer token
/// to prove that it belongs to the cluster. Used if the processes communicate without TLS.
/// </summary>
public sealed record ExchangeKey(string Token);
