using System.Collections.Immutable;
using System.Net;
using DivCo.Cluster.Storage;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;
using Orleans.Configuration;
using static Microsoft.Extensions.Options.Options;

namespace DivCo.Cluster.Tests.Storage;

public sealed class MemberLivenessTests
{
    /// <summary>The clock of the locks is frozen, so the missing file alone never proves that the other silo is dead.</summary>
    [Fact]
    public async Task A_silo_reads_the_membership_table_as_soon_as_the_lock_file_of_another_is_missing()
    {
        var cancellation = TestContext.Current.CancellationToken;
        using var folder = new TemporaryFolder();
        var store = new FolderStore(folder.Path);
        var membership = new FakeMembership(new ClusterMember(Address(2), SiloStatus.Active, "killed"));
        using var liveness = new MemberLiveness(
            new MemberLocks(store, new FakeTimeProvider()),
            new FolderMembershipTable(store, Create(new ClusterOptions { ClusterId = "test" }), TimeProvider.System),
            new FakeSilo("survivor", Address(1)),
            membership,
            TimeProvider.System,
            NullLogger<MemberLiveness>.Instance
        );
        var lifecycle = new SiloLifecycleSubject(NullLogger<SiloLifecycleSubject>.Instance);
        liveness.Participate(lifecycle);

        await lifecycle.OnStart(cancellation);
        await membership.Refreshed.Task.WaitAsync(TimeSpan.FromMinutes(1), cancellation);
        await lifecycle.OnStop(cancellation);
    }

    private static SiloAddress Address(int port) => SiloAddress.New(IPAddress.Loopback, port, 1);

    private sealed record FakeSilo(string Name, SiloAddress SiloAddress) : ILocalSiloDetails
    {
        public string ClusterId => "test";

        public string DnsHostName => "localhost";

        public SiloAddress GatewayAddress => SiloAddress;
    }

    private sealed class FakeMembership(ClusterMember other) : IClusterMembershipService
    {
        public TaskCompletionSource Refreshed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public ClusterMembershipSnapshot CurrentSnapshot { get; } =
            new(ImmutableDictionary.Create<SiloAddress, ClusterMember>().Add(other.SiloAddress, other), new(1));

        public IAsyncEnumerable<ClusterMembershipSnapshot> MembershipUpdates => throw new NotSupportedException();

        public ValueTask Refresh(
            MembershipVersion minimumVersion = default,
            CancellationToken cancellationToken = default
        )
        {
            Refreshed.TrySetResult();
            return ValueTask.CompletedTask;
        }

        public Task<bool> TryKill(SiloAddress siloAddress) => throw new NotSupportedException();
    }
}
