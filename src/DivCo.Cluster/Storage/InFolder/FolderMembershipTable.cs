using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace DivCo.Cluster.Storage;

/// <summary>Orleans' membership table in one record, so that rows and table version are always read and written together.</summary>
/// <param name="job">The result of <see cref="Machine.InJob"/>. Null outside of a job.</param>
internal sealed class FolderMembershipTable(
    IRecordStore store,
    IOptions<ClusterOptions> cluster,
    TimeProvider time,
    Machine? job = null
) : IMembershipTable
{
    private readonly FolderDocument<MembershipDocument> _document = new(
        store,
        new RecordKey("membership", cluster.Value.ClusterId)
    );

    /// <summary>The machine or the job that this process belongs to.</summary>
    public Machine Here { get; } = job ?? Machine.Here;

    public Task InitializeMembershipTable(bool tryInitTableVersion) => Task.CompletedTask;

    public Task<MembershipTableData> ReadAll() => Read(_ => true);

    public Task<MembershipTableData> ReadRow(SiloAddress key) => Read(row => row.Silo == key.ToParsableString());

    public Task<bool> InsertRow(MembershipEntry entry, TableVersion tableVersion) =>
        _document.TryChange(document =>
            MachineRules.MayJoin(Here, document.Members)
            && document.TableVersion.VersionEtag == tableVersion.VersionEtag
            && document.Find(entry.SiloAddress) is null
            && Put(document, MembershipRow.Of(entry) with { Machine = Here }, tableVersion)
        );

    public Task<bool> UpdateRow(MembershipEntry entry, string etag, TableVersion tableVersion) =>
        _document.TryChange(document =>
            document.TableVersion.VersionEtag == tableVersion.VersionEtag
            && document.Find(entry.SiloAddress) is { } row
            && row.ETag == etag
            && Put(document, MembershipRow.Of(entry) with { Machine = row.Machine }, tableVersion)
        );

    public Task UpdateIAmAlive(MembershipEntry entry) =>
        _document.TryChange(document =>
        {
            // A heartbeat keeps the table's version and the row's ETag. The heartbeat therefore never conflicts with a real change that another silo
            // makes.
            var index = document.Members.FindIndex(row => row.Silo == entry.SiloAddress.ToParsableString());
            if (index < 0)
            {
                return false;
            }

            document.Members[index] = document.Members[index] with { AliveAt = entry.IAmAliveTime };
            return true;
        });

    public Task CleanupDefunctSiloEntries(DateTimeOffset beforeDate) =>
        _document.TryChange(document =>
            document.Members.RemoveAll(row =>
                row.Status != SiloStatus.Active
                && row.Suspicions.Select(vote => vote.At).Append(row.AliveAt).Append(row.StartedAt).Max()
                    < beforeDate.UtcDateTime
            ) > 0
        );

    public Task DeleteMembershipTableEntries(string clusterId) =>
        clusterId == cluster.Value.ClusterId
            ? _document.TryChange(document =>
            {
                document.Members.Clear();
                document.Version++;
                return true;
            })
            : Task.CompletedTask;

    /// <summary>Returns the members that aren't marked dead.</summary>
    public async Task<IReadOnlyList<MembershipRow>> ReadLiveMembers() =>
        [.. (await _document.Read()).Members.Where(row => row.Status != SiloStatus.Dead)];

    /// <summary>
    /// Marks members as dead if <paramref name="isDead"/> returns true for them, all in one change. Returns the members that it marked.
    /// </summary>
    public async Task<IReadOnlyList<MembershipRow>> MarkDead(Func<MembershipRow, bool> isDead, SiloAddress by)
    {
        List<MembershipRow> dead = [];
        await _document.TryChange(document =>
        {
            dead = document.Members.Where(row => row.Status != SiloStatus.Dead && isDead(row)).ToList();
            var version = document.Version + 1;
            var vote = new Suspicion(by.ToParsableString(), time.GetUtcNow().UtcDateTime);
            dead.ForEach(row =>
                document.Put(row with { Status = SiloStatus.Dead, Suspicions = [.. row.Suspicions, vote] }, version)
            );
            return dead.Count > 0;
        });
        return dead;
    }

    private static bool Put(MembershipDocument document, MembershipRow row, TableVersion version)
    {
        document.Put(row, version.Version);
        return true;
    }

    private async Task<MembershipTableData> Read(Func<MembershipRow, bool> wanted)
    {
        var document = await _document.Read();
        return new MembershipTableData(
            [.. document.Members.Where(wanted).Select(row => row.ToTuple())],
            document.TableVersion
        );
    }
}
