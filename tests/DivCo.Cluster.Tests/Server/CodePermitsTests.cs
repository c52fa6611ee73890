using DivCo.Cluster.Options;

namespace DivCo.Cluster.Tests.Server;

public sealed class CodePermitsTests
{
    [Fact]
    public void A_permit_survives_a_move_but_no_copy()
    {
        using var folder = new TemporaryFolder();
        var first = Path.Combine(folder, "first");
        var moved = Path.Combine(folder, "moved");
        var copy = Directory.CreateDirectory(Path.Combine(folder, "copy", "permits"));
        new CodePermits(first).Grant("ab");

        Directory.Move(first, moved);
        foreach (var file in new DirectoryInfo(moved).GetFiles("*", SearchOption.AllDirectories))
        {
            file.CopyTo(Path.Combine(copy.FullName, file.Name));
        }

        Assert.True(new CodePermits(moved).Has("ab"));
        Assert.False(new CodePermits(moved).Has("cd"));
        Assert.False(new CodePermits(copy.Parent!.FullName).Has("ab"));
    }
}
