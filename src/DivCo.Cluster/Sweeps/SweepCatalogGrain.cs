using System.Text.Json;
using DivCo.Cluster.Storage;

namespace DivCo.Cluster.Sweeps;

/// <summary>The grain that knows the ids of all sweeps. There is only one, with the key 0.</summary>
public interface ISweepCatalogGrain : IGrainWithIntegerKey
{
    Task Add(string id);

    Task Remove(string id);

    /// <summary>Returns the ids that follow <paramref name="after"/> sorted by their characters, at most <paramref name="count"/> of them.</summary>
    Task<IReadOnlyList<string>> List(string after, int count);
}

[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties)]
public sealed record SweepCatalogState
{
    public List<string> Ids { get; init; } = [];

    /// <summary>The catalog has read the journal of restored sweeps up to this batch. See <see cref="RestoredSweeps"/>.</summary>
    public long Restored { get; init; }
}

[ControlPlacement]
internal sealed class SweepCatalogGrain(
    [PersistentState("sweep-catalog")] IPersistentState<SweepCatalogState> record,
    IJournal journal
) : Grain, ISweepCatalogGrain
{
    public async Task Add(string id)
    {
        var at = record.State.Ids.BinarySearch(id, StringComparer.Ordinal);
        if (at < 0)
        {
            record.State.Ids.Insert(~at, id);
            try
            {
                await record.WriteStateAsync();
            }
            catch
            {
                record.State.Ids.Remove(id);
                throw;
            }
        }
    }

    public async Task Remove(string id)
    {
        await AddRestored(); // the sweep may have been restored just now, so that the catalog doesn't list it yet
        if (record.State.Ids.Contains(id))
        {
            var next = record.State with { Ids = [.. record.State.Ids.Where(other => other != id)] };
            await record.Write(next, DeactivateOnIdle);
        }
    }

    public async Task<IReadOnlyList<string>> List(string after, int count)
    {
        try
        {
            await AddRestored();
        }
        catch (Exception e) when (Obstacle.FromException(e) is not null)
        {
            // Redis or the disk is unavailable. Return the known sweeps; the next call tries again to add the restored ones.
        }

        return [.. record.State.Ids.Where(id => string.CompareOrdinal(id, after) > 0).Take(count)];
    }

    /// <summary>Adds the sweeps that were restored since the last call.</summary>
    private async Task AddRestored()
    {
        var (ids, last) = await RestoredSweeps.Read(journal, record.State.Restored);
        if (last > record.State.Restored)
        {
            var next = record.State with
            {
                Ids = [.. record.State.Ids.Union(ids).Order(StringComparer.Ordinal)],
                Restored = last,
            };
            await record.Write(next, DeactivateOnIdle);
        }
    }
}

/// <summary>
/// The journal in which <c>divco restore</c> lists the sweeps that it has restored. The command runs without a
/// cluster, so it can't add them to the catalog itself. The catalog's grain reads this journal and adds them.
/// </summary>
internal static class RestoredSweeps
{
    private const string Name = "restored-sweeps";

    public static async Task Add(IJournal journal, string id)
    {
        var batch = JsonSerializer.SerializeToUtf8Bytes(id);
        while (!await journal.TryAppend(Name, (await Read(journal, after: 0)).Last, batch))
        {
            // Another process appended a batch first, so try again.
        }
    }

    /// <returns>The ids in all batches after the given number, and the number of the last batch.</returns>
    public static async Task<(IReadOnlyList<string> Ids, long Last)> Read(IJournal journal, long after)
    {
        List<string> ids = [];
        await foreach (var batch in journal.Read(Name, after))
        {
            ids.Add(JsonSerializer.Deserialize<string>(batch.Content)!);
            after = batch.Number;
        }

        return (ids, after);
    }
}
