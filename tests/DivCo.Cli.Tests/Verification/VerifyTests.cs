using System.Runtime.Versioning;
using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Cli.Tests.Spec;

namespace DivCo.Cli.Tests.Verification;

/// <summary>The command divco verify with real processes. A script replaces the server, and the canned cluster answers its API.</summary>
[SupportedOSPlatform("linux")]
[Trait("speed", "slow")]
public sealed class VerifyTests : IAsyncLifetime
{
    private readonly TemporaryFolder _folder = new();
    private FakeCluster _cluster = null!;

    /// <summary>Returns the weights of a run, given the arguments of its last server.</summary>
    private Func<string, byte[]> _weights = _ => [1, 2, 3];

    /// <summary>True if the servers with the option <c>--kill</c> die. False to simulate that nothing kills them.</summary>
    private bool _kills = true;

    public async ValueTask InitializeAsync()
    {
        File.WriteAllText(Path.Combine(_folder, "sweep.yaml"), SweepFileTests.Valid);
        _cluster = await FakeCluster.Start(FakeSweep.Demo());
        _cluster.Listed = [];
        _cluster.Next = Train;
        Script();
    }

    public async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        _folder.Dispose();
    }

    [Fact]
    public async Task Runs_with_the_same_result_print_one_line_of_JSON_and_leave_no_files()
    {
        var call = await RunAsync(
            TestContext.Current.CancellationToken,
            "--workers",
            "1,2",
            "--kill",
            "--steps",
            "8",
            "--output",
            "json"
        );

        Assert.Equal((0, ""), (call.Code, call.Code == 0 ? "" : call.Error));
        Assert.Equal(call.LastLine, call.Out.TrimEnd('\n'));
        var json = JsonElement.Parse(call.LastLine);
        Assert.True(json.GetProperty("identical").GetBoolean());
        Assert.StartsWith("cpu ", json.GetProperty("hardware_class").GetString());
        var runs = json.GetProperty("runs").EnumerateArray().ToList();
        Assert.Equal(["1", "2", "2-killed", "1-to-2"], runs.Select(run => run.GetProperty("name").GetString()));
        Assert.Equal([1, 2, 2, 2], runs.Select(run => run.GetProperty("workers").GetInt32()));
        Assert.Equal([1, 2, 2, 2], runs.Select(run => run.GetProperty("processes").GetInt32()));
        Assert.Equal([false, false, true, false], runs.Select(run => run.GetProperty("killed").GetBoolean()));
        Assert.Equal([false, false, false, true], runs.Select(run => run.GetProperty("resumed").GetBoolean()));
        Assert.All(runs, run => Assert.Equal(8, run.GetProperty("step").GetInt32()));
        Assert.All(runs, run =>
            Assert.Equal(
                Convert.ToHexStringLower(SHA256.HashData([1, 2, 3])),
                run.GetProperty("weights_sha256").GetString()
            )
        );
        Assert.All(runs, run => Assert.Equal("bb", run.GetProperty("state_sha256").GetString()));
        Assert.All(runs, run => Assert.True(run.GetProperty("seconds").GetDouble() > 0));

        // The server that died was restarted without the kill option.
        Assert.Equal(
            "device=silo-0/,update=6,phase=after_first_chunk",
            Assert.Single(Lines("arguments").Select(arguments => After(arguments, "--kill")).OfType<string>())
        );
        Assert.Equal(
            ["8", "8", "8", "8", "8", "8", "4", "8", "8"],
            Lines("arguments").Select(arguments => After(arguments, "--stop-after-step"))
        );
        NothingIsLeft();
    }

    [Fact]
    public async Task By_default_it_runs_the_worker_counts_that_the_shards_allow()
    {
        var call = await RunAsync(TestContext.Current.CancellationToken, "--output", "json");
        Assert.Equal(0, call.Code);
        var names = JsonElement
            .Parse(call.LastLine)
            .GetProperty("runs")
            .EnumerateArray()
            .Select(run => run.GetProperty("name").GetString());
        Assert.Equal(["1", "2", "3", "1-to-3"], names);
    }

    [Fact]
    public async Task Runs_that_differ_are_named()
    {
        _weights = arguments => [(byte)(arguments.Contains("2-killed", StringComparison.Ordinal) ? 7 : 1)];
        var call = await RunAsync(TestContext.Current.CancellationToken, "--workers", "1,2", "--kill");

        Assert.Equal(1, call.Code);
        Assert.Mentions(call.Out, "NOT identical", "2 workers", "2 processes", "killed", "update 4");
        NothingIsLeft();
    }

    [Fact]
    public async Task A_run_in_which_nobody_died_proves_nothing()
    {
        _kills = false;
        var call = await RunAsync(TestContext.Current.CancellationToken, "--workers", "2", "--kill");
        Assert.Equal(1, call.Code);
        Assert.Mentions(call.Error, "no process", "update 4");
        NothingIsLeft();
    }

    [Fact]
    public async Task The_reason_of_a_failed_trial_is_shown()
    {
        _cluster.Next = sweep =>
        {
            sweep = FakeSweep.With(sweep, State.Failed, 1);
            sweep.Status.Trials[0].Reason = "out of memory";
            return sweep;
        };
        var call = await RunAsync(TestContext.Current.CancellationToken, "--workers", "2");
        Assert.Equal(1, call.Code);
        Assert.Mentions(call.Error, "2 workers", "2 processes", "out of memory");
        NothingIsLeft();
    }

    [Fact]
    public async Task Weights_that_do_not_match_the_checkpoint_end_the_command()
    {
        _cluster.Next = sweep =>
        {
            sweep = Train(sweep)!;
            sweep.Status.Trials[0].Checkpoint.WeightsSha256 = "00";
            return sweep;
        };
        var call = await RunAsync(TestContext.Current.CancellationToken, "--workers", "1");
        Assert.Equal(1, call.Code);
        Assert.Mentions(call.Error, "checkpoint", "00");
    }

    [Fact]
    public async Task Impossible_runs_are_refused_before_anything_starts()
    {
        var call = await RunAsync(
            TestContext.Current.CancellationToken,
            "--workers",
            "1,200,201",
            "--processes",
            "1",
            "--kill"
        );
        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, "--workers 200: resources.workers:");
        Assert.Mentions(call.Error, "--workers 201: resources.workers:");
        Assert.Mentions(call.Error, "--kill:", "2 processes");
        Assert.Empty(_cluster.Calls);
    }

    [Theory]
    [InlineData("--workers", "0")]
    [InlineData("--workers", "1,1")]
    [InlineData("--workers", "1,two")]
    [InlineData("--workers", "257")]
    [InlineData("--steps", "2")]
    [InlineData("--steps", "1001")]
    public async Task Counts_are_checked(string option, string value)
    {
        var call = await RunAsync(TestContext.Current.CancellationToken, option, value);
        Assert.Equal(2, call.Code);
        Assert.Contains($"{option} {value}: must be", call.Error);
    }

    [Fact]
    public async Task A_folder_with_earlier_results_is_refused_and_a_named_folder_is_kept()
    {
        var results = Path.Combine(_folder, "proof");
        var first = await RunAsync(TestContext.Current.CancellationToken, "--workers", "1", "--results", results);
        Assert.Equal(0, first.Code);
        Assert.True(Directory.Exists(Path.Combine(results, "1-to-1", ".divco", "logs")));

        var second = await RunAsync(TestContext.Current.CancellationToken, "--workers", "1", "--results", results);
        Assert.Equal(2, second.Code);
        Assert.Mentions(second.Error, "not empty");
    }

    [Fact]
    public async Task Ctrl_C_leaves_nothing()
    {
        using var cancel = new CancellationTokenSource();
        _cluster.Next = sweep =>
        {
            _ = cancel.CancelAsync(); // cancel asynchronously, because this is the server's thread
            return null;
        };
        var call = await RunAsync(cancel.Token, "--workers", "2");
        Assert.Equal(130, call.Code);
        NothingIsLeft();
    }

    /// <summary>
    /// Kills the server that was started with the kill option. If it has already died, advances the trial to the step at which its servers stop.
    /// </summary>
    private Sweep? Train(Sweep sweep)
    {
        var servers = Lines("arguments");
        if (
            _kills
            && servers.LastOrDefault(arguments => After(arguments, "--kill") is not null) is { } toKill
            && servers.Count(arguments => After(arguments, "--ready-file") == After(toKill, "--ready-file")) == 1
        )
        {
            Kill(toKill);
            return FakeSweep.With(sweep, State.Running, sweep.Status.Trials[0].Step + 1);
        }

        var stopped = FakeSweep.With(sweep, State.Stopped, int.Parse(After(servers[^1], "--stop-after-step")!));
        var checkpoint = stopped.Status.Trials[0].Checkpoint;
        var weights = _weights(servers[^1]);
        checkpoint.Path = _folder;
        File.WriteAllBytes(Path.Combine(_folder, "weights.safetensors"), weights);
        checkpoint.Step = stopped.Status.Trials[0].Step;
        checkpoint.WeightsSha256 = Convert.ToHexStringLower(SHA256.HashData(weights));
        return stopped;
    }

    private static void Kill(string arguments)
    {
        try
        {
            using var server = System.Diagnostics.Process.GetProcessById(int.Parse(arguments.Split(' ')[0]));
            server.Kill();
        }
        catch (ArgumentException)
        {
            // The server has died already and isn't running again yet.
        }
    }

    private void NothingIsLeft()
    {
        Assert.All(Lines("arguments"), arguments => Assert.False(Lives(arguments.Split(' ')[0]), arguments));
        Assert.All(Lines("arguments"), arguments =>
            Assert.False(Directory.Exists(After(arguments, "--results")), arguments)
        );
    }

    private Task<Divco> RunAsync(CancellationToken cancel, params string[] more) =>
        Divco.RunAsync(
            cancel,
            ["verify", Path.Combine(_folder, "sweep.yaml"), "--server-path", Path.Combine(_folder, "server"), .. more]
        );

    private void Script()
    {
        var path = Path.Combine(_folder, "server");
        File.WriteAllText(
            path,
            $$"""
            #!/bin/sh
            echo "$$ ${DIVCO_FAULT_KILL:+--kill $DIVCO_FAULT_KILL} $*" >> {{_folder}}/arguments
            while [ $# -gt 0 ]; do
              case $1 in --ready-file) ready=$2;; --parent-pid) parent=$2;; esac
              shift
            done
            printf '{"pid":%d,"api":"{{_cluster.Address}}"}' $$ > "$ready.new"; mv "$ready.new" "$ready"
            trap 'exit 0' TERM
            while kill -0 "$parent" 2>/dev/null; do sleep 0.05; done

            """
        );
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }

    private string[] Lines(string file) => File.ReadAllLines(Path.Combine(_folder, file));

    private static string? After(string arguments, string option) =>
        arguments.Split(' ').SkipWhile(word => word != option).Skip(1).FirstOrDefault();

    private static bool Lives(string pid) =>
        File.Exists($"/proc/{pid}/stat") && !File.ReadAllText($"/proc/{pid}/stat").Contains(") Z ");
}
