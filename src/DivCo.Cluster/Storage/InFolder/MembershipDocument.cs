using System.Globalization;
using System.Text.Json.Serialization;
using Microsoft.Extensions.Options;

namespace DivCo.Cluster.Storage;

/// <summary>The stored membership table. The document includes Orleans' table version, which differs from the record's own version.</summary>
internal sealed class MembershipDocument
{
    public int Version { get; set; }

    public List<MembershipRow> Members { get; set; } = [];

    [JsonIgnore]
    public TableVersion TableVersion => new(Version, Version.ToString(CultureInfo.InvariantCulture));

    public MembershipRow? Find(SiloAddress silo) => Members.Find(row => row.Silo == silo.ToParsableString());

    /// <summary>Adds a silo's row, or replaces its old row. The table then has the version <paramref name="version"/>.</summary>
    public void Put(MembershipRow row, int version)
    {
        Members.RemoveAll(old => old.Silo == row.Silo);
        Members.Add(row with { ChangedIn = version });
        Version = version;
    }
}

internal sealed record Suspicion(string By, DateTime At);

internal sealed record MembershipRow(
    string Silo,
    string Name,
    SiloStatus Status,
    string Host,
    string? Role,
    int GatewayPort,
    DateTime StartedAt,
    DateTime AliveAt,
    List<Suspicion> Suspicions,
    int ChangedIn
)
{
    /// <summary>The machine that the silo runs on.  Null if it's unknown.</summary>
    public Machine? Machine { get; init; }

    [JsonIgnore]
    public SiloAddress Address => SiloAddress.FromParsableString(Silo);

    [JsonIgnore]
    public string ETag => ChangedIn.ToString(CultureInfo.InvariantCulture);

    public static MembershipRow Of(MembershipEntry entry) =>
        new(
            entry.SiloAddress.ToParsableString(),
            entry.SiloName,
            entry.Status,
            entry.HostName,
            entry.RoleName,
            entry.ProxyPort,
            entry.StartTime,
            entry.IAmAliveTime,
            [.. (entry.SuspectTimes ?? []).Select(vote => new Suspicion(vote.Item1.ToParsableString(), vote.Item2))],
            0
        );

    public Tuple<MembershipEntry, string> ToTuple() =>
        Tuple.Create(
            new MembershipEntry
            {
                SiloAddress = Address,
                SiloName = Name,
                Status = Status,
                HostName = Host,
                RoleName = Role,
                ProxyPort = GatewayPort,
                StartTime = StartedAt,
                IAmAliveTime = AliveAt,
                SuspectTimes =
                [
                    .. Suspicions.Select(vote => Tuple.Create(SiloAddress.FromParsableString(vote.By), vote.At)),
                ],
            },
            ETag
        );
}

/// <summary>
/// File lock that makes silos join and leave one at a time. If two silos changed the membership table at the same moment, Orleans would wait for 2 to
/// 4 s. The lock is only an optimization: a silo that can't get the lock within 5 s continues without it.
/// </summary>
internal sealed class MembershipChangeLock(IOptions<FolderOptions> options, TimeProvider time)
    : ILifecycleParticipant<ISiloLifecycle>,
        IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan RetryPeriod = TimeSpan.FromMilliseconds(20);
    private FileStream? _turn;

    public void Participate(ISiloLifecycle lifecycle)
    {
        lifecycle.Subscribe(nameof(MembershipChangeLock), ServiceLifecycleStage.First, Take, End);
        lifecycle.Subscribe(nameof(MembershipChangeLock), ServiceLifecycleStage.Active, End, Take);
    }

    public void Dispose() => _turn?.Dispose();

    private async Task Take(CancellationToken cancellation)
    {
        using var timeout = new CancellationTokenSource(Timeout, time);
        using var either = CancellationTokenSource.CreateLinkedTokenSource(cancellation, timeout.Token);
        using var retry = new PeriodicTimer(RetryPeriod, time);
        try
        {
            while (!TryTake())
            {
                await retry.WaitForNextTickAsync(either.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // Timed out: go ahead without the lock.
        }
    }

    private bool TryTake()
    {
        try
        {
            var folder = Directory.CreateDirectory(Path.Combine(Path.GetFullPath(options.Value.Path), "members"));
            _turn ??= new FileStream(
                Path.Combine(folder.FullName, "turn"),
                FileMode.OpenOrCreate,
                FileAccess.ReadWrite,
                FileShare.None,
                1
            );
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private Task End(CancellationToken cancellation)
    {
        _turn?.Dispose();
        _turn = null;
        return Task.CompletedTask;
    }
}
