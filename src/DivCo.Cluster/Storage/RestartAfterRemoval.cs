using DivCo.Cluster.Supervision;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Restarts a server that its cluster has removed. Other servers have taken over its work by then. Orleans can't add a removed member again, so only
/// a new process can join.
/// </summary>
/// <param name="services">Gives the membership table when it's needed. Orleans creates this handler before the table.</param>
internal sealed class RestartAfterRemoval(ClusteringOptions options, IServiceProvider services) : IFatalErrorHandler
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Returns why the cluster has removed a server. Orleans numbers the starts at an address by the clock, in seconds, and only keeps the highest.
    /// </summary>
    /// <param name="members">The addresses in the membership table, including the dead ones.</param>
    public static string ExplainRemoval(string name, SiloAddress own, IEnumerable<SiloAddress> members)
    {
        var later = members.Where(member => member.IsSuccessorOf(own)).ToList();
        return later.Count == 0
            ? $"the cluster removed {name}, because the other servers couldn't reach it for some seconds"
            : $"the cluster removed {name}, because its clock is behind: it shows {later.Max(member => member.Generation) - own.Generation} s "
                + $"less than at an earlier start at {own.Endpoint}. Set the clock, for example with NTP. If it was wrong then, wait that long, or use another --silo-port";
    }

    public bool IsUnexpected(Exception exception) => exception is not ThreadAbortException;

    /// <param name="exception">Null if the cluster has removed this server; otherwise an error that Orleans can't handle.</param>
    public void OnFatalException(object? sender, string? context, Exception? exception) =>
        Supervisor.RequestRestart(
            exception is null
                ? ExplainRemoval(
                    options.SiloName,
                    services.GetRequiredService<ILocalSiloDetails>().SiloAddress,
                    Task.Run(ReadMembers).GetAwaiter().GetResult()
                )
                : $"{options.SiloName} can't continue in the cluster ({sender}, {context}): {exception}"
        );

    private async Task<List<SiloAddress>> ReadMembers()
    {
        try
        {
            var table = await services.GetRequiredService<IMembershipTable>().ReadAllAsync().WaitAsync(_timeout);
            return [.. table.Members.Select(row => row.Item1.SiloAddress)];
        }
        catch (Exception)
        {
            return []; // the restart must not depend on the table
        }
    }
}
