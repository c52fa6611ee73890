using System.Text.Json;
using System.Text.Json.Nodes;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Migration of records written by release 0.3.1 and earlier. Those releases had two locations. <c>divco run</c> kept records in the results
/// folder, and <c>divco serve</c> kept the records of all results folders in the user's home. The migration runs once, when a results folder gets
/// its first records. The records are copied, and the originals stay.
/// </summary>
internal static class RecordMigration
{
    private const string State = FolderGrainStorage.Table,
        Journal = FolderJournal.Table;

    private static readonly RecordKey _catalog = new(State, "sweep-catalog/sweepcatalog/0"),
        _pool = new(State, "device-pool/devicepool/0"),
        _reminders = new("reminders", "all");

    /// <summary>Copies the sweeps of one results folder.</summary>
    /// <param name="places">
    /// Data folders of earlier releases. Folders that don't exist are skipped. A folder can also hold sweeps of other results folders.
    /// </param>
    /// <param name="to">Data folder of this release, which no server uses yet.</param>
    /// <returns>The number of copied sweeps per data folder.</returns>
    /// <exception cref="FolderStoreException">A server of the earlier release is still running, or a record is damaged.</exception>
    public static IReadOnlyDictionary<string, int> Copy(IEnumerable<string> places, string results, string to)
    {
        var found = places
            .Where(place => Directory.Exists(Path.Combine(place, State)))
            .SelectMany(place => FindSweeps(place, results))
            .GroupBy(sweep => sweep.Id)
            .Select(same => same.FirstOrDefault(sweep => sweep.IsLatest) ?? same.First())
            .ToList();
        if (found.Count == 0)
        {
            return new Dictionary<string, int>();
        }

        var target = new FolderStore(new FolderOptions { Path = to });
        var reminders = new ReminderDocument();
        var lastToken = 0L;
        foreach (var sweeps in found.GroupBy(sweep => sweep.Place))
        {
            ThrowIfInUse(sweeps.Key);
            var store = new FolderStore(new FolderOptions { Path = sweeps.Key });
            var grains = sweeps.Select(sweep => $"coordinator/{sweep.Id}").ToHashSet();
            var known = new FolderDocument<ReminderDocument>(store, _reminders).Read();
            reminders.LastETag = Math.Max(reminders.LastETag, known.LastETag);
            reminders.Rows.AddRange(known.Rows.Where(row => grains.Contains(row.Grain)));
            if (Read(store, _pool) is { } pool)
            {
                lastToken = Math.Max(lastToken, pool["last_token"]?.GetValue<long>() ?? 0);
            }

            foreach (var sweep in sweeps)
            {
                CopySweep(sweep, to);
            }
        }

        new FolderDocument<ReminderDocument>(target, _reminders).TryChange(document =>
        {
            (document.LastETag, document.Rows) = (reminders.LastETag, reminders.Rows);
            return true;
        });
        Write(
            target,
            _catalog,
            new JsonObject
            {
                ["ids"] = new JsonArray([
                    .. found
                        .Select(sweep => sweep.Id)
                        .Order(StringComparer.Ordinal)
                        .Select(id => (JsonNode)JsonValue.Create(id)),
                ]),
            }
        );

        // Start without leases, but keep the last token: tokens of new leases must be higher than those that trials already know.
        Write(target, _pool, new JsonObject { ["last_token"] = lastToken, ["leases"] = new JsonObject() });
        return found.CountBy(sweep => sweep.Place).ToDictionary();
    }

    /// <summary>
    /// Returns the sweeps of a data folder whose results are in the given results folder. The data folder may list sweeps of other results folders
    /// too, even with the same ids.
    /// </summary>
    private static IEnumerable<EarlierSweep> FindSweeps(string place, string results)
    {
        var store = new FolderStore(new FolderOptions { Path = place });
        foreach (var id in Read(store, _catalog)?["ids"]?.AsArray().Select(id => id!.GetValue<string>()) ?? [])
        {
            var folder = Path.Combine(results, id);
            var isOwn = place.StartsWith(results + Path.DirectorySeparatorChar, StringComparison.Ordinal);
            var isLatest = Directory.Exists(folder) && IsOfSameSubmission(SubmittedAt(store, id), folder);
            if (isOwn || isLatest)
            {
                yield return new EarlierSweep(id, place, isLatest);
            }
        }
    }

    /// <summary>Returns whether the results in a folder come from the same submission as the record. Compares the submission times.</summary>
    private static bool IsOfSameSubmission(DateTimeOffset? submittedAt, string folder)
    {
        var file = Path.Combine(folder, "sweep.json");
        if (submittedAt is null || !File.Exists(file))
        {
            return true; // The sweep was killed before its first summary, or its record is damaged.
        }

        try
        {
            using var stream = File.OpenRead(file);
            using var sweep = JsonDocument.Parse(stream);
            return sweep.RootElement.GetProperty("status").GetProperty("submitted_at").GetDateTimeOffset()
                == submittedAt;
        }
        catch (Exception e)
            when (e is JsonException or KeyNotFoundException or InvalidOperationException or FormatException)
        {
            return true;
        }
    }

    /// <summary>
    /// Returns when a sweep was submitted. The newest batch of the sweep's journal contains this time. Release 0.1.0 had no journals and stored the
    /// time in the sweep's state. Null if the record is damaged, because one damaged sweep must not keep the server from starting.
    /// </summary>
    private static DateTimeOffset? SubmittedAt(FolderStore store, string id)
    {
        try
        {
            var head = Read(store, new RecordKey(Journal, $"sweep/{id}"))?["head"] ?? Read(store, Coordinator(id));
            return head?["submitted_at"]?.GetValue<DateTimeOffset>();
        }
        catch (FolderStoreException)
        {
            return null;
        }
    }

    private static void CopySweep(EarlierSweep sweep, string to)
    {
        CopyRecord(sweep.Place, to, Coordinator(sweep.Id).RelativePath);
        CopyRecord(sweep.Place, to, new RecordKey(Journal, $"sweep/{sweep.Id}").RelativePath);
        CopyRecords(sweep.Place, to, new RecordKey(State, $"trial/trial/{sweep.Id}/"));
        CopyRecords(sweep.Place, to, new RecordKey(Journal, $"sweep/{sweep.Id}/"));
    }

    /// <summary>Copies all records whose keys start with <paramref name="beginning"/>.</summary>
    private static void CopyRecords(string from, string to, RecordKey beginning)
    {
        var table = Path.Combine(from, beginning.Table);
        if (Directory.Exists(table))
        {
            foreach (
                var record in Directory.EnumerateDirectories(table, Path.GetFileName(beginning.RelativePath) + "*")
            )
            {
                CopyRecord(from, to, Path.GetRelativePath(from, record));
            }
        }
    }

    private static void CopyRecord(string from, string to, string record)
    {
        var source = new DirectoryInfo(Path.Combine(from, record));
        if (!source.Exists)
        {
            return;
        }

        var target = Directory.CreateDirectory(Path.Combine(to, record)).FullName;
        foreach (var version in source.EnumerateFiles("record.*"))
        {
            using var copy = version
                .CopyTo(Path.Combine(target, version.Name))
                .Open(FileMode.Open, FileAccess.ReadWrite);
            copy.Flush(flushToDisk: true);
        }

        Libc.SyncFolder(target);
    }

    /// <summary>
    /// Throws if a server still uses the original records. That server would train the same sweeps and write to the same results folder.
    /// </summary>
    private static void ThrowIfInUse(string place)
    {
        var members = Path.Combine(place, "members");
        foreach (var name in Directory.Exists(members) ? Directory.EnumerateFiles(members, "*.name") : [])
        {
            try
            {
                using var free = File.OpenHandle(name, FileMode.Open, FileAccess.Read, FileShare.Read);
            }
            catch (IOException)
            {
                var process = File.Exists(name + ".pid") ? $" (process {File.ReadAllText(name + ".pid")})" : "";
                throw new FolderStoreException(
                    $"a server of an earlier release{process} still uses the records in '{place}', which this release must copy; stop it first"
                );
            }
        }
    }

    private static RecordKey Coordinator(string id) => new(State, $"coordinator/coordinator/{id}");

    private static JsonNode? Read(FolderStore store, RecordKey key) =>
        store.Read(key).Value is { } value ? JsonNode.Parse(value) : null;

    private static void Write(FolderStore store, RecordKey key, JsonNode value) =>
        store.TryWrite(key, 0, JsonSerializer.SerializeToUtf8Bytes(value));

    /// <param name="IsLatest">
    /// True if the results in the folder belong to this record. False if a later sweep with the same id wrote the results.
    /// </param>
    private sealed record EarlierSweep(string Id, string Place, bool IsLatest);
}
