using System.Net.Security;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The TLS options for connections to peers: this process's certificate, and how to verify the peer's. Created anew for each connection.
/// </summary>
public sealed record ExchangeTls(Func<SslClientAuthenticationOptions> Client);
