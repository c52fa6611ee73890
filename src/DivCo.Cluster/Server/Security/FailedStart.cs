namespace DivCo.Cluster.Server;

/// <summary>
/// Cleanup after a silo has failed to start: marks it as dead in the membership table, because otherwise the other silos would keep trying to
/// reach it.
/// </summary>
internal static class FailedStart
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    public static async Task MarkDead(IServiceProvider services, ILogger log)
    {
        if (services.GetService<IMembershipTable>() is not { } members)
        {
            return;
        }

        using var deadline = new CancellationTokenSource(_timeout);
        try
        {
            // The update fails if another silo has changed the table in the meantime.
            var own = services.GetRequiredService<ILocalSiloDetails>().SiloAddress;
            while (
                await members.ReadRowAsync(own, deadline.Token)
                    is { Members: [({ Status: not SiloStatus.Dead } row, var etag)] } table
            )
            {
                row.Status = SiloStatus.Dead;
                await members.UpdateRowAsync(row, etag, table.Version.Next(), deadline.Token);
                deadline.Token.ThrowIfCancellationRequested();
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            log.LogDebug(
                "Could not mark this silo as dead in the membership table ({Message}); the other silos will detect it",
                e.Message
            );
        }
    }
}
