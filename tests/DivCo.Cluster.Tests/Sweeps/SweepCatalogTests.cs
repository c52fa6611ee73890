using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Server;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class SweepCatalogTests
{
    [Fact]
    public async Task A_restored_sweep_that_nobody_has_listed_can_be_deleted()
    {
        using var folder = new TemporaryFolder();
        var journal = new FolderJournal(new FolderStore(new FolderOptions { Path = folder.Path }));
        await RestoredSweeps.Add(journal, "kept");
        await RestoredSweeps.Add(journal, "deleted");
        var catalog = new SweepCatalogGrain(new CatalogRecord(), journal);

        await catalog.Remove("deleted");
        Assert.Equal(["kept"], await catalog.List("", 10));
    }

    private sealed class CatalogRecord : IPersistentState<SweepCatalogState>
    {
        public SweepCatalogState State { get; set; } = new();

        public string Etag => "";

        public bool RecordExists => true;

        public Task ClearStateAsync() => Task.CompletedTask;

        public Task WriteStateAsync() => Task.CompletedTask;

        public Task ReadStateAsync() => Task.CompletedTask;
    }
}
