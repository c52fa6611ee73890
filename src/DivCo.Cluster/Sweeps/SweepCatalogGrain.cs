using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties)]
public sealed record SweepCatalogState
{
    public IReadOnlyList<string> Ids { get; init; } = [];
}

[ControlPlacement]
internal sealed class SweepCatalogGrain(
    [PersistentState("sweep-catalog")] IPersistentState<SweepCatalogState> record,
    ServerOptions options
) : Grain, ISweepCatalogGrain
{
    public Task Add(string id) => record.Write(new() { Ids = [.. record.State.Ids.Union([id])] }, DeactivateOnIdle);

    public Task Remove(string id) => record.Write(new() { Ids = [.. record.State.Ids.Except([id])] }, DeactivateOnIdle);

    public async Task<IReadOnlyList<string>> List(string after, int count)
    {
        var submitted = record.State.Ids;
        await Task.Run(() => FolderReplacement.CompleteAll(options.Layout));
        var found = await Task.Run(() =>
            options
                .Layout.ListSweeps()
                .ExceptBy(submitted, folder => folder.Id)
                .Where(folder => File.Exists(folder.SpecPath))
                .Select(folder => folder.Id)
                .ToList()
        );
        var later = submitted.Concat(found).Where(id => string.CompareOrdinal(id, after) > 0);
        return [.. later.Order(StringComparer.Ordinal).Take(count)];
    }
}
