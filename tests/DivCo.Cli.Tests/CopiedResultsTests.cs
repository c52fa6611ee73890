using System.ComponentModel;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using DivCo.Children;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Server;
using DivCo.Cluster.Storage;
using DivCo.Formats;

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

    [Fact]
    public void A_server_takes_its_key_from_its_user_and_never_from_the_records()
    {
        var records = Directory.CreateDirectory(new ResultsLayout(_results.Path).Records).FullName;
        var planted = ClusterKey.CreateToken();
        File.WriteAllText(Path.Combine(records, "key"), planted);
        var key = Find(records, "mine");
        Assert.NotEqual(planted, key);
        Assert.NotEqual(Find(records, "theirs"), key);
        Assert.NotEqual(Find(_results.Path, "mine"), key);
        Assert.Single(Directory.GetFiles(_results.Path, "*", SearchOption.AllDirectories));

        Directory.Move(records, $"{records}-moved");
        Assert.Equal(key, Find($"{records}-moved", "mine"));

        // The first folder is a home that can't be written.
        string Find(string folder, string user) =>
            ClusterKey.ForRecords(folder, ["/proc/keys-of-divco", Path.Combine(_outside.Path, user)]).Token;
    }

    [Fact]
    public void An_empty_key_is_refused()
    {
        ClusterKey.ForRecords(_results.Path, [_outside.Path]);
        File.WriteAllText(Directory.GetFiles(_outside.Path).Single(), "");
        Assert.Throws<FolderStoreException>(() => ClusterKey.ForRecords(_results.Path, [_outside.Path]));
    }

    [Fact]
    public async Task No_command_connects_to_an_address_that_only_the_results_name()
    {
        using var stranger = new TcpListener(IPAddress.Parse("127.0.0.1"), port: 0);
        do
        {
            stranger.Stop();
            stranger.Start();
        } while (LocalKey.Find(new Uri($"http://{stranger.LocalEndpoint}")) is not null); // an earlier server has had this port

        var run = new RunFolder(Directory.CreateDirectory(Path.Combine(_results.Path, ".divco/run/a")).FullName);
        run.Write(new RunNote(Pid: 1, "north") { Sweep = "s" });
        File.WriteAllText(run.GetReadyFile("north"), $$"""{"api": "http://{{stranger.LocalEndpoint}}"}""");
        await Divco.RunAsync("get", "s", "--results", _results.Path);
        Assert.False(stranger.Pending());
    }

    [Fact]
    public void A_program_is_only_found_on_the_PATH()
    {
        var name = $"python-{Guid.NewGuid():N}";
        File.Copy("/bin/true", name);
        try
        {
            Assert.Throws<Win32Exception>(() => Process.Start(ChildEnvironment.CreateCommand([], null, name)));
        }
        finally
        {
            File.Delete(name);
        }
    }

    private void Link(string path, string target)
    {
        var link = Path.Combine(_results.Path, path);
        Directory.CreateDirectory(Path.GetDirectoryName(link)!);
        File.CreateSymbolicLink(link, Path.Combine(_outside.Path, target));
    }
}
