using DivCo.Cluster.Results;

namespace DivCo.Cluster.Tests.Results;

/// <summary>These tests measure the memory of the whole process, so no others run beside them.</summary>
[CollectionDefinition(nameof(ExportMemoryTests), DisableParallelization = true)]
[Collection(nameof(ExportMemoryTests))]
public sealed class ExportMemoryTests
{
    [Fact]
    public async Task The_event_files_of_ended_trials_keep_no_pictures_in_memory()
    {
        using var folder = new TemporaryFolder();
        var picture = new byte[1 << 20];
        var files = Enumerable.Range(0, 20).Select(_ => new EventFile(folder.Path)).ToList();
        var before = GC.GetTotalMemory(forceFullCollection: true);
        foreach (var file in files)
        {
            file.AddPicture(step: 1, DateTimeOffset.UnixEpoch, picture);
            await file.Flush();
        }

        var kept = GC.GetTotalMemory(forceFullCollection: true) - before;
        Assert.InRange(kept, long.MinValue, files.Count * picture.Length / 2);
    }
}
