using DivCo.Cluster.Server;

namespace DivCo.Cluster.Tests.Server;

public sealed class DiskSpaceTests
{
    [Fact]
    public void Each_folder_counts_once_and_a_missing_one_is_left_out()
    {
        using var folder = new TemporaryFolder();
        var results = folder.Path;
        Assert.Equal(["results"], Folders(results, ""));
        Assert.Equal(["results"], Folders(results, Path.Combine(results, ".records")));
        Assert.Equal(["results", "records"], Folders(results, "/"));
        Assert.Equal(["records"], Folders(Path.Combine(results, "missing"), results));
        Assert.All(DiskSpace.Read(results, ""), disk => Assert.InRange(disk.FreeBytes, 1, disk.TotalBytes));
    }

    private static IEnumerable<string> Folders(string results, string data) =>
        DiskSpace.Read(results, data).Select(disk => disk.Folder);
}
