using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Protocol;

namespace DivCo.Cli.Tests;

/// <summary>Tests that the files beside a stranger's sweeps can't make divco write outside the results.</summary>
public sealed class CopiedResultsTests : IDisposable
{
    private readonly TemporaryFolder _results = new();
    private readonly TemporaryFolder _outside = new();

    public void Dispose()
    {
        _results.Dispose();
        _outside.Dispose();
    }

    [Theory]
    [InlineData(".divco", "")]
    [InlineData(".divco/logs/silo-0.log", "missing")]
    [InlineData(".divco/reservation.lock", "missing")]
    [InlineData(".divco/records/key", "missing")]
    [InlineData(".uploads", "")]
    [InlineData(".feature-nets/.hidden", "")]
    [InlineData("_simulated", "")]
    [InlineData("_simulated/.divco", "")]
    public void A_run_names_a_link_before_it_writes(string path, string target)
    {
        Link(path, target);
        var refusal = Assert.Throws<CommandException>(() =>
            new ResultsFolder(_results.Path, TestContext.Current.CancellationToken)
        );
        Assert.Mentions(refusal.Message, $"{path} is a link");
        Assert.Empty(Directory.GetFileSystemEntries(_outside.Path));
    }

    [Fact]
    public void The_results_and_a_sweep_may_be_links()
    {
        Link("linked", target: "");
        using var withLinkedSweep = new ResultsFolder(_results.Path, TestContext.Current.CancellationToken);
        using var linked = new ResultsFolder(
            Path.Combine(_results.Path, "linked"),
            TestContext.Current.CancellationToken
        );
        Assert.True(Directory.Exists(new ResultsLayout(_outside.Path).Runs));
    }

    [Fact]
    public void A_server_tests_its_access_without_following_a_link()
    {
        Link($".writable-{Environment.ProcessId}", "missing");
        WritableFolder.CreateWritable(new([], new Dictionary<string, string?>()), "Results", _results.Path);
        Assert.Empty(Directory.GetFileSystemEntries(_outside.Path));
    }

    [Fact]
    public void A_note_only_leads_to_records_that_a_server_has_created()
    {
        var records = Path.Combine(_outside.Path, "records");
        RecordsFolder.Create(records, _results.Path);
        Assert.Equal(records, RecordsFolder.Choose(_results.Path, _outside.Path));

        var note = new ResultsLayout(_results.Path).RecordsNote;
        File.WriteAllText(note, File.ReadAllText(note).Replace(records, _outside.Path, StringComparison.Ordinal));
        var refusal = Assert.Throws<FolderStoreException>(() => RecordsFolder.Choose(_results.Path, _outside.Path));
        Assert.Mentions(refusal.Message, note, _outside.Path, "--records");
    }

    private void Link(string path, string target)
    {
        var link = Path.Combine(_results.Path, path);
        Directory.CreateDirectory(Path.GetDirectoryName(link)!);
        File.CreateSymbolicLink(link, Path.Combine(_outside.Path, target));
    }
}
