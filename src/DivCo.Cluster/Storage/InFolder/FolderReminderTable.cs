using System.Globalization;

namespace DivCo.Cluster.Storage;

/// <summary>Orleans' reminder table in one record.</summary>
internal sealed class FolderReminderTable(IRecordStore store) : IReminderTable
{
    private readonly FolderDocument<ReminderDocument> _document = new(store, new RecordKey("reminders", "all"));

    public async Task<ReminderTableData> ReadRows(GrainId grainId) => new(await Rows(row => row.GrainId == grainId));

    public async Task<ReminderTableData> ReadRows(uint begin, uint end) =>
        new(await Rows(row => InRange(row.GrainId.GetUniformHashCode(), begin, end)));

    public async Task<ReminderEntry?> ReadRow(GrainId grainId, string reminderName) =>
        (await Rows(row => row.GrainId == grainId && row.ReminderName == reminderName)).SingleOrDefault();

    public async Task<string?> UpsertRow(ReminderEntry entry)
    {
        var etag = 0L;
        await _document.TryChange(document =>
        {
            etag = ++document.LastETag;
            document.Rows.RemoveAll(row => row.Is(entry.GrainId, entry.ReminderName));
            document.Rows.Add(ReminderRow.From(entry, etag));
            return true;
        });
        return etag.ToString(CultureInfo.InvariantCulture);
    }

    public Task<bool> RemoveRow(GrainId grainId, string reminderName, string eTag) =>
        _document.TryChange(document =>
            document.Rows.RemoveAll(row =>
                row.Is(grainId, reminderName) && row.ETag.ToString(CultureInfo.InvariantCulture) == eTag
            ) > 0
        );

    public Task TestOnlyClearTable() =>
        _document.TryChange(document =>
        {
            document.Rows.Clear();
            return true;
        });

    private async Task<List<ReminderEntry>> Rows(Func<ReminderEntry, bool> wanted)
    {
        var document = await _document.Read();
        return [.. document.Rows.Select(row => row.ToEntry()).Where(wanted)];
    }

    /// <summary>Returns whether a hash is in (begin, end] on the ring. The range wraps around if begin isn't below end.</summary>
    private static bool InRange(uint hash, uint begin, uint end) =>
        begin < end ? hash > begin && hash <= end : hash > begin || hash <= end;
}

internal sealed class ReminderDocument
{
    public long LastETag { get; set; }

    public List<ReminderRow> Rows { get; set; } = [];
}

internal sealed record ReminderRow(string Grain, string Name, DateTime StartAt, TimeSpan Period, long ETag)
{
    public static ReminderRow From(ReminderEntry entry, long etag) =>
        new(entry.GrainId.ToString(), entry.ReminderName, entry.StartAt, entry.Period, etag);

    public bool Is(GrainId grain, string name) => Grain == grain.ToString() && Name == name;

    public ReminderEntry ToEntry() =>
        new()
        {
            GrainId = GrainId.Parse(Grain, CultureInfo.InvariantCulture),
            ReminderName = Name,
            StartAt = StartAt,
            Period = Period,
            ETag = ETag.ToString(CultureInfo.InvariantCulture),
        };
}
