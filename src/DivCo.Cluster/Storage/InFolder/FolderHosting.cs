using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Messaging;
using Orleans.Providers;
using Orleans.Runtime.Hosting;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Registration of membership, reminders and grain state in one records folder, shared by any number of server processes on one machine.
/// </summary>
internal static class FolderHosting
{
    /// <param name="job">The job that the silo belongs to. Null for none. The silos of a job use no file locks.</param>
    public static ISiloBuilder AddFolderStorage(this ISiloBuilder silo, string folder, string? job = null)
    {
        AddFolderMembership(silo.Services, folder);
        silo.AddReminders();
        silo.Services.AddSingleton<IMembershipTable>(services => services.GetRequiredService<FolderMembershipTable>())
            .AddSingleton<IReminderTable, FolderReminderTable>()
            .AddGrainStorage(ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME, (services, _) =>
                ActivatorUtilities.CreateInstance<FolderGrainStorage>(services)
            )
            .AddSingleton<IJournal, FolderJournal>()
            .AddSingleton<ILifecycleParticipant<ISiloLifecycle>, MachineCheck>();
        if (job is not null)
        {
            silo.Services.AddSingleton(Machine.InJob(job));
            return silo;
        }

        silo.Services.AddSingleton<MemberLocks>()
            .AddSingleton<ILifecycleParticipant<ISiloLifecycle>, MembershipChangeLock>()
            .AddSingleton<ILifecycleParticipant<ISiloLifecycle>, MemberLiveness>();
        return silo;
    }

    /// <summary>Lets a process that isn't a silo find the cluster through the membership table in the records folder.</summary>
    public static IClientBuilder UseFolderClustering(this IClientBuilder client, string folder)
    {
        AddFolderMembership(client.Services, folder);
        client.Services.AddSingleton<IGatewayListProvider, FolderGatewayListProvider>();
        return client;
    }

    private static void AddFolderMembership(IServiceCollection services, string folder)
    {
        services.TryAddSingleton(TimeProvider.System);
        services
            .AddSingleton(_ => new FolderStore(folder))
            .AddSingleton<IRecordStore>(provider => provider.GetRequiredService<FolderStore>())
            .AddSingleton<FolderMembershipTable>();
    }
}

/// <summary>List of the silos that accept Orleans clients, read from the membership table.</summary>
internal sealed class FolderGatewayListProvider(FolderMembershipTable table, IOptions<GatewayOptions> options)
    : IGatewayListProvider
{
    public TimeSpan MaxStaleness => options.Value.GatewayListRefreshPeriod;

    public bool IsUpdatable => true;

    public Task InitializeGatewayListProvider() => Task.CompletedTask;

    public async Task<IList<Uri>> GetGateways() =>
        [
            .. (await table.ReadAll())
                .Members.Select(member => member.Item1)
                .Where(silo => silo.Status == SiloStatus.Active && silo.ProxyPort != 0)
                .Select(silo =>
                    SiloAddress
                        .New(silo.SiloAddress.Endpoint.Address, silo.ProxyPort, silo.SiloAddress.Generation)
                        .ToGatewayUri()
                ),
        ];
}
