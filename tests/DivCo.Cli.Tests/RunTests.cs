using System.Diagnostics;
using System.Runtime.Versioning;
using System.Text;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Tests.Output;
using DivCo.Cli.Tests.Spec;
using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Workers;

namespace DivCo.Cli.Tests;

/// <summary>The command divco run with real processes. A script replaces the server, and the canned cluster answers its API.</summary>
[SupportedOSPlatform("linux")]
public sealed class RunTests : IAsyncLifetime
{
    private readonly TemporaryFolder _folder = new();
    private FakeCluster _cluster = null!;

    private string Results => Path.Combine(_folder, "results");

    public async ValueTask InitializeAsync()
    {
        File.WriteAllText(Path.Combine(_folder, "sweep.yaml"), SweepFileTests.Valid);
        _cluster = await FakeCluster.Start(FakeSweep.Demo());
        _cluster.Listed = [];
        Script(
            """
            echo "started $name with $devices"
            echo $$ >> "$folder/pids"
            printf '{"pid":%d,"api":"%s"}' $$ "$api" > "$ready.new"; mv "$ready.new" "$ready"
            trap 'echo "$name" >> "$folder/terminated"; exit 0' TERM
            while kill -0 "$parent" 2>/dev/null; do sleep 0.05; done
            """
        );
    }

    public async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        _folder.Dispose();
    }

    [Fact]
    public async Task The_last_line_of_json_has_every_trial_and_no_process_is_left()
    {
        _cluster.Next = sweep => FakeSweep.With(sweep, State.Succeeded, 200);
        var call = await RunAsync(TestContext.Current.CancellationToken, "--processes", "2", "--output", "json");

        Assert.Equal(0, call.Code);
        var json = JsonElement.Parse(call.LastLine).GetProperty("status");
        Assert.Equal("demo/0", json.GetProperty("best").GetString());
        var trial = json.GetProperty("trials")[0];
        Assert.Equal("STATE_SUCCEEDED", trial.GetProperty("state").GetString());
        Assert.Equal(0.5, trial.GetProperty("parameters").GetProperty("tau").GetDouble());
        Assert.Equal(JsonValueKind.Null, trial.GetProperty("metrics").GetProperty("loss_g").ValueKind); // NaN
        Assert.Equal("aa", trial.GetProperty("checkpoint").GetProperty("weights_sha256").GetString());
        Assert.All((string[])["id", "steps", "devices", "sample"], name =>
            Assert.True(trial.TryGetProperty(name, out _), name)
        );
        Assert.Equal(["silo-0", "silo-1"], Lines("terminated").Order());
        Assert.All(Lines("pids"), pid => Assert.False(Lives(pid)));
        Assert.Contains(
            "started silo-1 with cpu:1",
            File.ReadAllText(Path.Combine(Results, ".divco", "logs", "silo-1.log"))
        );
    }

    [Fact]
    public async Task A_stopped_sweep_of_the_same_id_goes_on()
    {
        _cluster.Change(sweep => FakeSweep.With(sweep, State.Stopped, 100));
        _cluster.Next = sweep => FakeSweep.With(sweep, State.Succeeded, 200);
        var call = await RunAsync(TestContext.Current.CancellationToken, "--id", "again");

        Assert.Equal(0, call.Code);
        Assert.Equal(["submit again", "resume again"], _cluster.Calls.Take(2));
    }

    [Fact]
    public async Task A_sweep_that_diverged_is_not_resumed_and_offers_no_command_that_would_fail_again()
    {
        _cluster.Change(sweep =>
        {
            sweep.Status.Counts = new TrialCounts
            {
                Total = 1,
                Failed = 1,
                Diverged = 1,
            };
            sweep.Status.Trials[0].Diverged = true;
            return FakeSweep.With(sweep, State.Failed, 100);
        });
        var call = await RunAsync(TestContext.Current.CancellationToken, "--id", "again");

        Assert.Equal(1, call.Code);
        Assert.DoesNotContain("resume again", _cluster.Calls);
        Assert.Mentions(call.LastLine, "diverge", " why ");
        Assert.DoesNotContain("--id again", call.Out, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Sweeps_that_earlier_runs_left_unfinished_are_left_alone()
    {
        _cluster.Listed =
        [
            Other("older", State.Running),
            Other("done", State.Succeeded),
            Other("mine", State.Queued),
            Other("waiting", State.Queued),
        ];
        _cluster.Next = sweep => FakeSweep.With(sweep, State.Succeeded, 200);
        var call = await RunAsync(TestContext.Current.CancellationToken, "--id", "mine");

        Assert.Equal(0, call.Code);
        Assert.Equal("submit mine", _cluster.Calls.First());
    }

    [Fact]
    public async Task A_sweep_that_is_still_stopping_is_awaited_and_goes_on()
    {
        _cluster.Change(sweep => FakeSweep.With(sweep, State.Stopping, 100));
        _cluster.Next = sweep =>
            sweep.Status.State == State.Stopping
                ? FakeSweep.With(sweep, State.Stopped, 100)
                : FakeSweep.With(sweep, State.Succeeded, 200);
        var call = await RunAsync(TestContext.Current.CancellationToken, "--id", "again");

        Assert.Equal(0, call.Code);
        Assert.Equal(["submit again", "watch after 0", "resume again", "watch after 0"], _cluster.Calls);
    }

    [Fact]
    public async Task Servers_of_a_killed_run_are_awaited()
    {
        using var killed = Process.Start("true");
        await killed.WaitForExitAsync(TestContext.Current.CancellationToken);
        var run = new RunFolder(
            Directory.CreateDirectory($"{new ResultsLayout(Results).Runs}/{Guid.NewGuid():N}").FullName
        );
        run.Write(new RunNote(killed.Id, Environment.MachineName) { Sweep = "mine" });
        using var left = Process.Start(
            new ProcessStartInfo("/bin/sh", ["-c", "echo; read line", run.Root])
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
            }
        )!;
        var cancel = TestContext.Current.CancellationToken;
        await left.StandardOutput.ReadLineAsync(cancel);
        using var folder = new ResultsFolder(Results, TestContext.Current.CancellationToken);
        await folder.ReserveSweepAsync("other", Assert.Fail, cancel);

        var told = new List<string>();
        var reserving = folder.ReserveSweepAsync("mine", told.Add, cancel);
        Assert.Mentions(Assert.Single(told), "waiting", $"process {left.Id}");
        left.StandardInput.Close();
        await reserving;

        using var next = new ResultsFolder(Results, TestContext.Current.CancellationToken);
        Assert.False(Directory.Exists(run.Root));
    }

    [Theory]
    [InlineData(1, new[] { 1, 2 })]
    [InlineData(2, new[] { 0, 1, 2 })]
    public void A_run_avoids_reserved_GPUs_if_enough_of_their_kind_are_free(int workers, int[] expected)
    {
        string[] models = ["A100", "A100", "T4"];
        var gpus = models.Select((model, i) => new Gpu(i, Guid.NewGuid(), model, 1, new(8, 0), 1, "")).ToList();
        HashSet<Guid> reserved = [gpus[0].Id, gpus[2].Id];
        Assert.Equal(expected, LocalMachine.AvoidReserved(gpus, reserved, workers).Gpus);
    }

    [Fact]
    public async Task Ctrl_C_stops_with_a_checkpoint_and_ends_with_130()
    {
        using var cancel = new CancellationTokenSource();
        _cluster.Next = sweep =>
        {
            _ = cancel.CancelAsync(); // cancel asynchronously, because this is the server's thread
            return null;
        };
        var call = await RunAsync(cancel.Token, "--id", "mine");

        Assert.Equal(130, call.Code);
        Assert.Contains("stop mine", _cluster.Calls);
        Assert.Contains("mine stopped", call.Out);
        Assert.All(Lines("pids"), pid => Assert.False(Lives(pid)));
    }

    /// <summary>Presses Ctrl-C at a real terminal while the table of the sweep is on the screen.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public async Task The_table_does_not_cut_off_messages_after_Ctrl_C()
    {
        var divco = Path.Combine(RecipeTests.Repository(), "artifacts", "divco", "divco");
        Assert.SkipUnless(File.Exists(divco), $"{divco} is not built");
        var command =
            $"'{divco}' run {_folder}/sweep.yaml --id mine --results {Results} --server-path {_folder}/server";

        // If a shell runs the tests in the background, they ignore interrupts. divco would inherit that, so reset it.
        var terminal = $"stty rows 40 cols 400; exec env --default-signal=INT {command}";
        var start = new ProcessStartInfo("script", ["-qec", terminal, "/dev/null"])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            Environment = { ["TERM"] = "xterm-256color" },
        };
        using var run = Process.Start(start)!;
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        limit.CancelAfter(TimeSpan.FromMinutes(1));
        using var end = limit.Token.Register(() => run.Kill(entireProcessTree: true));
        var output = new StringBuilder();
        var buffer = new char[4096];
        var isInterrupted = false;
        while (await run.StandardOutput.ReadAsync(buffer, CancellationToken.None) is > 0 and var read)
        {
            output.Append(buffer, 0, read);
            if (!isInterrupted && output.ToString().Contains(" trials started", StringComparison.Ordinal))
            {
                isInterrupted = true;
                await run.StandardInput.WriteAsync("\u0003");
                await run.StandardInput.FlushAsync(CancellationToken.None);
            }
        }

        var screen = TerminalScreen.Read(output.ToString());
        Assert.Single(screen, line => line.Contains("Ctrl-C again", StringComparison.Ordinal));
        Assert.Contains(screen, line =>
            line.StartsWith("to continue from the last checkpoints: ", StringComparison.Ordinal)
            && line.EndsWith("the same call", StringComparison.Ordinal)
        );
        Assert.DoesNotContain(screen, line => line.Contains(" trials started", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_killed_server_is_started_again()
    {
        var killed = false;
        _cluster.Next = sweep =>
        {
            if (!killed)
            {
                killed = true;
                using var server = Process.GetProcessById(int.Parse(Lines("pids")[0]));
                server.Kill();
            }

            return Lines("pids").Length == 1
                ? FakeSweep.With(sweep, State.Running, sweep.Status.Trials[0].Step + 1)
                : FakeSweep.With(sweep, State.Succeeded, 200);
        };
        var call = await RunAsync(TestContext.Current.CancellationToken);

        Assert.Equal(0, call.Code);
        Assert.Mentions(call.Out, "silo-0", "code 137");
        Assert.Equal(2, Lines("pids").Length);
    }

    [Fact]
    public async Task A_server_that_cannot_start_is_quoted_and_its_code_kept()
    {
        Script("""echo "fatal: the data set fashion-mnist is damaged" >&2; exit 2""");
        var call = await RunAsync(TestContext.Current.CancellationToken, "--processes", "2");

        Assert.Equal(2, call.Code);
        Assert.Mentions(call.Error, "code 2", "starting", "log:");
        Assert.Contains("fatal: the data set fashion-mnist is damaged", call.Error);
        Assert.Empty(_cluster.Calls);
    }

    [Fact]
    public async Task A_missing_GPU_is_reported_before_a_server_starts()
    {
        var call = await RunAsync(TestContext.Current.CancellationToken, "--devices", "cuda:63");

        Assert.Equal(2, call.Code);
        Assert.StartsWith("divco: --devices cuda:63: ", call.Error, StringComparison.Ordinal);
        Assert.False(Directory.Exists(Results));
    }

    [Fact]
    public async Task A_server_without_an_address_ends_the_run_and_the_other_servers()
    {
        Script(
            """
            echo $$ >> "$folder/pids"
            [ "$name" = silo-0 ] && api=
            printf '{"pid":%d%s}' $$ "${api:+,\"api\":\"$api\"}" > "$ready.new"; mv "$ready.new" "$ready"
            while kill -0 "$parent" 2>/dev/null; do sleep 0.05; done
            """
        );
        var call = await RunAsync(TestContext.Current.CancellationToken, "--processes", "2");

        Assert.Equal(1, call.Code);
        Assert.Contains("server silo-0: ", call.Error);
        Assert.All(Lines("pids"), pid => Assert.False(Lives(pid)));
    }

    [Fact]
    public async Task A_server_that_cannot_be_started_again_ends_the_run_and_the_others()
    {
        var killed = false;
        _cluster.Next = sweep =>
        {
            if (!killed)
            {
                killed = true;
                Directory.Delete(Path.Combine(Results, ".divco", "run"), recursive: true);
                File.WriteAllText(Path.Combine(Results, ".divco", "run"), "");
                File.WriteAllText(Path.Combine(Results, ".divco", "run"), "not a folder");
                using var server = Process.GetProcessById(int.Parse(Lines("pids")[0]));
                server.Kill();
            }

            return null;
        };
        var call = await RunAsync(TestContext.Current.CancellationToken, "--processes", "2");

        Assert.Equal(1, call.Code);
        Assert.Contains(Path.Combine(".divco", "run"), call.Error);
        Assert.Equal(2, Lines("pids").Length);
        Assert.All(Lines("pids"), pid => Assert.False(Lives(pid)));
    }

    [Fact]
    public async Task A_server_that_keeps_dying_ends_the_run()
    {
        _cluster.Next = _ => null;
        Script(
            """
            printf '{"pid":%d,"api":"%s"}' $$ "$api" > "$ready.new"; mv "$ready.new" "$ready"
            sleep 0.2; echo "fatal: out of memory"; exit 1
            """
        );
        var call = await RunAsync(TestContext.Current.CancellationToken);

        Assert.Equal(1, call.Code);
        Assert.Contains("fatal: out of memory", call.Error);
    }

    [Fact]
    public async Task Two_runs_share_a_results_folder_but_never_a_sweep()
    {
        var cancel = TestContext.Current.CancellationToken;
        using var first = new ResultsFolder(Results, TestContext.Current.CancellationToken);
        await first.ReserveSweepAsync("one", Assert.Fail, cancel);
        var same = await RunAsync(cancel, "--id", "one");
        Assert.Equal(2, same.Code);
        Assert.Mentions(same.Error, "one", $"process {Environment.ProcessId}");
        Assert.Empty(_cluster.Calls);

        _cluster.Next = sweep => FakeSweep.With(sweep, State.Succeeded, 200);
        Assert.Equal(0, (await RunAsync(cancel, "--id", "two")).Code);
        Assert.False(File.Exists(first.Log("silo-0")));
        Assert.Equal([first.Run.Root], Directory.GetDirectories(first.Layout.Runs));
    }

    [Fact]
    public void A_run_that_waits_for_its_turn_can_be_cancelled_and_leaves_no_folder()
    {
        using var first = new ResultsFolder(Results, TestContext.Current.CancellationToken);
        using var turn = File.Open(first.Layout.ReservationLock, FileMode.Open, FileAccess.Write, FileShare.None);
        var cancelled = new CancellationToken(canceled: true);

        Assert.Throws<OperationCanceledException>(() => new ResultsFolder(Results, cancelled));
        Assert.Equal([first.Run.Root], Directory.GetDirectories(first.Layout.Runs));
    }

    [Fact]
    public async Task A_results_folder_that_cannot_be_written_is_refused()
    {
        File.WriteAllText(Results, "a file");
        var call = await RunAsync(TestContext.Current.CancellationToken);
        Assert.Equal(2, call.Code);
        Assert.Contains("cannot be written", call.Error);
    }

    /// <summary>Kills a real divco process without a chance to clean up. Its servers must notice and exit.</summary>
    [Fact]
    [Trait("speed", "slow")]
    public async Task Servers_exit_when_their_run_is_killed()
    {
        var divco = Path.Combine(RecipeTests.Repository(), "artifacts", "divco", "divco");
        Assert.SkipUnless(File.Exists(divco), $"{divco} is not built");
        using var run = Process.Start(
            new ProcessStartInfo(
                divco,
                [
                    "run",
                    Path.Combine(_folder, "sweep.yaml"),
                    "--results",
                    Results,
                    "--server-path",
                    Path.Combine(_folder, "server"),
                ]
            )
            {
                RedirectStandardOutput = true,
            }
        )!;
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        timeout.CancelAfter(TimeSpan.FromSeconds(60));
        await Eventually(() => File.Exists(Path.Combine(_folder, "pids")) && _cluster.Calls.Count > 0, timeout.Token);
        run.Kill();
        await run.WaitForExitAsync(timeout.Token);
        await Eventually(() => Lines("pids").All(pid => !Lives(pid)), timeout.Token);
    }

    private Task<Divco> RunAsync(CancellationToken cancel, params string[] more) =>
        Divco.RunAsync(
            cancel,
            [
                "run",
                Path.Combine(_folder, "sweep.yaml"),
                "--results",
                Results,
                "--server-path",
                Path.Combine(_folder, "server"),
                .. more,
            ]
        );

    private void Script(string body)
    {
        var path = Path.Combine(_folder, "server");
        File.WriteAllText(
            path,
            $"""
            #!/bin/sh
            folder={_folder}; api={_cluster.Address}
            while [ $# -gt 0 ]; do
              case $1 in --name) name=$2;; --devices) devices=$2;; --ready-file) ready=$2;; --parent-pid) parent=$2;; esac
              shift 2
            done
            {body}

            """
        );
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
    }

    private Sweep Other(string id, State state) => FakeSweep.With(new Sweep(_cluster.Sweep) { Id = id }, state, 100);

    private string[] Lines(string file) => File.ReadAllLines(Path.Combine(_folder, file));

    private static bool Lives(string pid) =>
        File.Exists($"/proc/{pid}/stat") && !File.ReadAllText($"/proc/{pid}/stat").Contains(") Z ");

    private static async Task Eventually(Func<bool> condition, CancellationToken deadline)
    {
        while (!condition())
        {
            await Task.Delay(20, deadline);
        }
    }
}
