namespace DivCo.Cluster.Options;

/// <summary>Thrown if the server can't use its certificates. The message names the file, the problem and the fix.</summary>
internal sealed class TlsException(string message, Exception? inner = null) : Exception(message, inner);
