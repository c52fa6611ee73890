using System.Globalization;
using System.Text.Json.Serialization;

namespace DivCo.Cluster.Storage;

/// <summary>The stored membership table. The document includes Orleans' table version, which differs from the record's own version.</summary>
internal sealed class MembershipDocument
{
    public int Version { get; set; }

    public List<MembershipRow> Rows { get; set; } = [];

    [JsonIgnore]
    public TableVersion TableVersion => new(Version, Version.ToString(CultureInfo.InvariantCulture));

    public MembershipRow? Find(SiloAddress silo) => Rows.Find(row => row.Entry.SiloAddress.Equals(silo));

    /// <summary>Adds a silo's row, or replaces its old row. The table then has the version <paramref name="version"/>.</summary>
    public void Put(MembershipRow row, int version)
    {
        Rows.RemoveAll(old => old.Entry.SiloAddress.Equals(row.Entry.SiloAddress));
        Rows.Add(row with { ChangedIn = version });
        Version = version;
    }
}

/// <summary>
/// File lock that makes silos join and leave one at a time. If two silos changed the membership table at the same moment, Orleans would wait for 2 to
/// 4 s. The lock is only an optimization: a silo that can't get the lock within 5 s continues without it.
/// </summary>
internal sealed class MembershipChangeLock(FolderStore store, TimeProvider time)
    : ILifecycleParticipant<ISiloLifecycle>,
        IDisposable
{
    private const int MaxAttempts = 250;

    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(20);

    private FileStream? _turn;

    public void Participate(ISiloLifecycle lifecycle)
    {
        lifecycle.Subscribe(nameof(MembershipChangeLock), ServiceLifecycleStage.First, Take, End);
        lifecycle.Subscribe(nameof(MembershipChangeLock), ServiceLifecycleStage.Active, End, Take);
    }

    public void Dispose() => _turn?.Dispose();

    private async Task Take(CancellationToken cancellation)
    {
        for (
            var attempt = 0;
            _turn is null && attempt < MaxAttempts && !cancellation.IsCancellationRequested;
            attempt++
        )
        {
            try
            {
                var folder = Directory.CreateDirectory(Path.Combine(store.Root, "members")).FullName;
                _turn = File.Open(
                    Path.Combine(folder, "turn"),
                    FileMode.OpenOrCreate,
                    FileAccess.Write,
                    FileShare.None
                );
            }
            catch (IOException)
            {
                await Task.Delay(_pause, time, CancellationToken.None);
            }
        }
    }

    private Task End(CancellationToken cancellation)
    {
        _turn?.Dispose();
        _turn = null;
        return Task.CompletedTask;
    }
}
