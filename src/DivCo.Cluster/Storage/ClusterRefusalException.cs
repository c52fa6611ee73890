namespace DivCo.Cluster.Storage;

/// <summary>Thrown if this server must not join the cluster. The message names the reason and the fix.</summary>
internal sealed class ClusterRefusalException(string message) : Exception(message);
