using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

/// <summary>A user changes a sweep's folder at the worst moment: after a writer has checked its claim.</summary>
public sealed class ClaimedWritesTests : IDisposable
{
    private readonly TemporaryFolder _results = new();
    private readonly SweepClaim _claim;

    public ClaimedWritesTests() => _claim = CreateSweep("first");

    private string Root => _results.File("a");

    [Fact]
    public void A_write_follows_a_renamed_folder_and_leaves_the_old_name_free()
    {
        WriteAfter(Rename);
        Assert.False(Path.Exists(Root));
        Assert.Equal("losses", File.ReadAllText(_results.File("b", "trials", "0", "metrics.jsonl")));
    }

    [Fact]
    public void A_write_does_not_reach_the_sweep_that_replaces_its_own()
    {
        WriteAfter(() =>
        {
            Rename();
            CreateSweep("second");
        });
        Assert.Mentions(Assert.Throws<IOException>(() => WriteAfter(() => { })).Message, Root, "replaced");
        Assert.Equal([_claim.Folder.IdentityPath], Directory.GetFileSystemEntries(Root));
    }

    [Fact]
    public void A_write_does_not_bring_back_a_removed_folder()
    {
        var error = Assert.Throws<IOException>(() => WriteAfter(() => Directory.Delete(Root, recursive: true)));
        Assert.Mentions(error.Message, Root);
        Assert.False(Path.Exists(Root));
    }

    [Fact]
    public async Task An_error_names_the_path_that_users_know()
    {
        var path = Directory.CreateDirectory(_claim.Folder.History).FullName;
        var error = await Assert.ThrowsAsync<IOException>(() =>
            _claim.WriteAsync(path, pinned => File.WriteAllTextAsync(pinned, "", TestContext.Current.CancellationToken))
        );
        Assert.Mentions(error.Message, path);
    }

    public void Dispose() => _results.Dispose();

    private SweepClaim CreateSweep(string identity)
    {
        var folder = new SweepFolder(Directory.CreateDirectory(Root).FullName);
        folder.WriteIdentity(identity);
        return new SweepClaim(folder, identity);
    }

    private void Rename() => Directory.Move(Root, _results.File("b"));

    private void WriteAfter(Action change) => _claim.Write(_claim.Folder.GetTrial(0).Metrics, pinned =>
        {
            change();
            Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
            File.WriteAllText(pinned, "losses");
        });
}
