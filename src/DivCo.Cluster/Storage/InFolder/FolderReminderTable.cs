namespace DivCo.Cluster.Storage;

/// <summary>Orleans' reminder table in one record.</summary>
internal sealed class FolderReminderTable(IRecordStore store) : IReminderTable
{
    private readonly FolderDocument<List<ReminderEntry>> _rows = new(store, new RecordKey("reminders", "rows"));

    public async Task<ReminderTableData> ReadRows(GrainId grainId) =>
        new((await _rows.Read()).Where(row => row.GrainId == grainId));

    public async Task<ReminderTableData> ReadRows(uint begin, uint end) =>
        new((await _rows.Read()).Where(row => InRange(row.GrainId.GetUniformHashCode(), begin, end)));

    public async Task<ReminderEntry?> ReadRow(GrainId grainId, string reminderName) =>
        (await _rows.Read()).Find(row => row.GrainId == grainId && row.ReminderName == reminderName);

    public async Task<string?> UpsertRow(ReminderEntry entry)
    {
        entry.ETag = $"{Guid.NewGuid():N}";
        await _rows.TryChange(rows =>
        {
            rows.RemoveAll(row => row.GrainId == entry.GrainId && row.ReminderName == entry.ReminderName);
            rows.Add(entry);
            return true;
        });
        return entry.ETag;
    }

    public Task<bool> RemoveRow(GrainId grainId, string reminderName, string eTag) =>
        _rows.TryChange(rows => rows.RemoveAll(row => row.ETag == eTag) > 0);

    public Task TestOnlyClearTable() => _rows.TryChange(rows => rows.RemoveAll(_ => true) > 0);

    /// <summary>Returns whether a hash is in (begin, end] on the ring. The range wraps around if begin isn't below end.</summary>
    private static bool InRange(uint hash, uint begin, uint end) =>
        begin < end ? hash > begin && hash <= end : hash > begin || hash <= end;
}
