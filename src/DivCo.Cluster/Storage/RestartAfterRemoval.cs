using DivCo.Cluster.Supervision;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Restarts a server that its cluster has removed. Other servers have taken over its work by then. Orleans can't add a removed member again, so only
/// a new process can join.
/// </summary>
internal sealed class RestartAfterRemoval(ClusteringOptions options) : IFatalErrorHandler
{
    public bool IsUnexpected(Exception exception) => exception is not ThreadAbortException;

    /// <param name="exception">Null if the cluster has removed this server; otherwise an error that Orleans can't handle.</param>
    public void OnFatalException(object? sender, string? context, Exception? exception) =>
        Supervisor.RequestRestart(
            exception is null
                ? $"the cluster removed {options.SiloName}, because the other servers couldn't reach it for some seconds"
                : $"{options.SiloName} can't continue in the cluster ({sender}, {context}): {exception}"
        );
}
