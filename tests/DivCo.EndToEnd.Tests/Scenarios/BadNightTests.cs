using DivCo.Api.V1;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Sweeps that nobody watches, on null GPUs that fill up, break, hang and recover.</summary>
[Trait("speed", "long")]
public sealed class BadNightTests(ITestOutputHelper output)
{
    private const string AllMemory = "81920";
    private static readonly TimeSpan _night = TimeSpan.FromMinutes(20);

    /// <summary>The first server has GPUs 0 to 2. The second has the others, of which the last is full from the start.</summary>
    [Fact]
    [Trait("processes", "own")]
    public async Task Sixteen_trials_end_a_bad_night_with_the_hashes_of_a_quiet_one()
    {
        await using var scenario = CreateScenario(gpus: 6);
        scenario.Environment["DIVCO_SERVER_STALL_MINUTES"] = "1"; // also limits the tests of the GPUs, which are slow on a busy machine
        scenario.Write("sweep.yaml", CreateSweep(trials: 16, steps: 12));
        string[] run = ["run", "sweep.yaml", "--id", "night"];
        var quiet = Parse(
            await scenario.Run([
                .. run,
                "--devices",
                "cuda:0",
                "--set",
                "checkpoint.every=12",
                "--results",
                "quiet",
                "-o",
                "json",
            ])
        );
        scenario.Environment["NULLGPU_LOG"] = Directory
            .CreateDirectory(Path.Combine(scenario.Folder, "night-log"))
            .FullName;

        scenario.Write("5.taken", AllMemory);
        using var terminal = new PseudoTerminal();
        var command = StartRedirected(scenario, $">{terminal.Path}", [.. run, "--devices", "gpu", "--processes", "2"]);
        await WaitForUpdate(scenario, gpu: 1);
        scenario.Write("1.hung", "");
        terminal.Dispose();
        await WaitForUpdate(scenario, gpu: 3);
        scenario.Write("3.broken", "");

        // A GPU fills up between its test in the new process and its next trial.
        await WaitForLog(scenario, "silo-1", "is up as", times: 2);
        scenario.Write("4.taken", AllMemory);
        await WaitForLog(scenario, "silo-1", "cuda:4", times: 1);

        // The hung trial keeps the sweep from ending before this. The stop may hold up its grain, so that must count the stall first.
        await WaitForLog(scenario, "silo-0", "no progress", times: 1);
        await Deadline.Until("blocked time", async () =>
            Parse(await scenario.Run("get", "night", "-o", "json"))
                .Status.Trials.FirstOrDefault(trial => trial.TimeSpent?.Blocked > 0)
        );
        await Deadline.Until("a stopped server", () =>
            scenario.Processes.Servers("--name", "silo-1") is [var id] && Signals.Send(id, Signal.Stop)
        );
        Assert.True(await command.WaitForExit(_night) == 0, $"{command}");
        Assert.Mentions(command.Errors.Text, "output", "lost");

        var night = Parse(await scenario.Run("get", "night", "-o", "json"));
        Assert.Equal(16, night.Status.Trials.Count(trial => trial.State == State.Succeeded));
        Assert.Equal(ListHashes(quiet), ListHashes(night));
        Assert.Mentions(ReadLog(scenario, "silo-0"), "no progress", "cuda:1", "hung");
        Assert.Mentions(ReadLog(scenario, "silo-1"), "cuda:5", "cordoned", "ECC", "cuda:3", "cordoned");
        Assert.Contains(night.Status.Trials, trial => trial.TimeSpent.Blocked > 0);
        Assert.False(night.Status.TimeSpent.IsPartial);
        output.WriteLine((await scenario.Run("why", "night")).Output);
    }

    /// <summary>Only children use the GPUs, so a fault costs no server. The stopped server does, and its children must not outlive it.</summary>
    [Fact]
    public async Task Trials_with_a_step_in_Python_end_a_bad_night_with_the_hashes_of_a_quiet_one()
    {
        await using var scenario = CreateScenario(gpus: 6);
        SmallStep.InstallOnGpus(scenario, gpus: 6);
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 12, trials: 8));
        string[] run = ["run", "sweep.yaml", "--id", "night", "--devices", "gpu"];
        var quiet = Parse(await scenario.Run([.. run, "--results", "quiet", "-o", "json"]));

        scenario.Environment["NULLGPU_LOG"] = Directory
            .CreateDirectory(Path.Combine(scenario.Folder, "night-log"))
            .FullName;
        scenario.Write("5.taken", AllMemory);
        using var terminal = new PseudoTerminal();
        var command = StartRedirected(scenario, $">{terminal.Path}", [.. run, "--processes", "2"]);
        await WaitForUpdate(scenario, gpu: 1);
        scenario.Write("1.hung", "");
        terminal.Dispose();
        await WaitForUpdate(scenario, gpu: 3);
        scenario.Write("3.broken", "");
        await WaitForLog(scenario, "silo-1", "ECC", times: 2);
        scenario.Write("4.taken", AllMemory);

        // The hung trial keeps the sweep from ending before this.
        await WaitForLog(scenario, "silo-0", "no progress", times: 1);
        Assert.True(Signals.Send(scenario.Processes.Servers("--name", "silo-1").Single(), Signal.Stop));
        Assert.True(await command.WaitForExit(_night) == 0, $"{command}");

        var night = Parse(await scenario.Run("get", "night", "-o", "json"));
        Assert.Equal(8, night.Status.Trials.Count(trial => trial.State == State.Succeeded));
        Assert.Equal(ListHashes(quiet), ListHashes(night));
        Assert.Mentions(ReadLog(scenario, "silo-0"), "no progress", "cuda:1", "hung");
        Assert.Mentions(ReadLog(scenario, "silo-1"), "cuda:5", "cordoned", "cuda:3", "ECC");
        Assert.Equal(2, ReadLog(scenario, "silo-0").Split("is up as").Length);
        await Deadline.Until("the end of all children", () =>
            scenario.Processes.Running(Path.GetFileName(NullGpus.Python!)).Count == 0
        );
        output.WriteLine((await scenario.Run("why", "night")).Output);
    }

    [Fact]
    public async Task A_server_starts_with_the_GPUs_that_work_and_takes_the_others_when_they_recover()
    {
        await using var scenario = CreateScenario(gpus: 4);
        string[] faults = [scenario.Write("0.taken", AllMemory), scenario.Write("1.broken", "")];
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 2, workers: 2));
        var result = await scenario.Run("run", "sweep.yaml", "--devices", "cuda:0,1,2,3", "-o", "json");
        Assert.Mentions(result.Errors, "cuda:0", "cordoned", "other programs", "cuda:1", "cordoned");

        scenario.Environment["DIVCO_SERVER_METRICS"] = "true";
        var server = await scenario.Server("north", options: ["--devices", "gpu"]);
        Assert.Mentions((await scenario.Run("devices")).Output, "cordoned", "cordoned", "free", "free");
        await AssertPageAndMetricsShowTwoCordoned(scenario, server);
        var sweep = await scenario.Submit(Specs.Tiny(steps: 2, workers: 4));
        File.Delete(faults[0]);
        await sweep.WaitUntil("a reason to wait", now => now.Status.Trials.Any(trial => trial.Waiting.Contains("ECC")));
        File.Delete(faults[1]);
        Assert.Equal(Hashes.From(result), Hashes.From(await sweep.WaitForSuccess()));
    }

    [Fact]
    public async Task A_run_chooses_free_GPUs_and_replaces_one_that_hangs()
    {
        await using var scenario = CreateScenario(gpus: 4);
        scenario.Write("0.taken", AllMemory);
        var command = scenario.Divco("run", scenario.Write("sweep.yaml", Specs.Tiny(steps: 8, workers: 2)));
        await WaitForUpdate(scenario, gpu: 1);
        scenario.Write("1.hung", "");
        Assert.True(await command.WaitForExit(_night) == 0, $"{command}");
        output.WriteLine(command.Output.Text);
        Assert.Equal([1, 2, 3], scenario.GpuLog.Contexts);
    }

    [Fact]
    [Trait("processes", "own")]
    public async Task A_run_kills_its_only_server_if_that_no_longer_answers()
    {
        await using var scenario = CreateImpatientScenario();
        var command = scenario.Divco(
            "run",
            scenario.Write("sweep.yaml", Specs.Tiny(steps: 20, workers: 1, every: 20)),
            "-o",
            "json"
        );
        await command.WaitForLine("trains on");
        Signals.Send(scenario.Processes.Servers().Single(), Signal.Stop);
        Assert.True(await command.WaitForExit(Deadline.Training) == 0, $"{command}");
        Assert.Mentions(command.Errors.Text, "silo-0", "killed", "15 s");
    }

    [Fact]
    [Trait("processes", "own")]
    public async Task Serve_replaces_a_server_that_no_longer_answers()
    {
        await using var scenario = CreateImpatientScenario();
        string[] ports = ["--api-port=0", "--admin-port=0", "--exchange-port=0", "--silo-port=0", "--gateway-port=0"];
        var serve = scenario.Divco(["serve", "--devices", "sim:1", .. ports]);
        await serve.WaitForLine("is up as");
        var frozen = scenario.Processes.Servers().Single();
        Signals.Send(frozen, Signal.Stop);
        await Deadline.Until(
            "a second server",
            () => $"{serve}".Split("is up as").Length > 2,
            Deadline.Training,
            serve.ToString
        );
        Assert.Mentions(serve.Errors.Text, "killed", "15 s");
        Assert.NotEqual(frozen, scenario.Processes.Servers().Single());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Ctrl_C_ends_a_run_whose_GPU_hangs_in_a_step(bool hasStep)
    {
        await using var scenario = CreateScenario(gpus: 1);
        scenario.Environment["DIVCO_SERVER_STALL_MINUTES"] = "600";
        var spec = Specs.Tiny(steps: 100_000, workers: 1, every: 100_000);
        if (hasStep)
        {
            SmallStep.InstallOnGpus(scenario, gpus: 1);
            spec = SmallStep.CreateSweep(steps: 100_000);
        }

        var run = scenario.Divco("run", scenario.Write("sweep.yaml", spec));
        await run.WaitForLine("/100000", Deadline.Training);
        scenario.Write("0.hung", "");
        await WaitForHang(scenario);
        run.Send(Signal.Interrupt);
        Assert.True(await run.WaitForExit(Deadline.Training) == 130, $"{run}");
        Assert.Empty(scenario.Processes.Servers());
        output.WriteLine($"{run}");
    }

    [Fact]
    public async Task Ctrl_C_ends_a_run_whose_GPU_hangs_in_its_test()
    {
        await using var scenario = CreateScenario(gpus: 1);
        scenario.Environment["DIVCO_SERVER_STALL_MINUTES"] = "600";
        scenario.Write("0.hung", "");
        var run = scenario.Divco("run", scenario.Write("sweep.yaml", Specs.Tiny(workers: 1)));
        await WaitForHang(scenario);
        run.Send(Signal.Interrupt);
        Assert.Equal(130, await run.WaitForExit(Deadline.Training));
        Assert.Empty(scenario.Processes.Servers());
        Assert.DoesNotContain("didn't finish its test", ReadLog(scenario, "silo-0"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_check_leaves_a_GPU_that_hangs()
    {
        await using var scenario = CreateScenario(gpus: 2);
        SmallStep.InstallOnGpus(scenario, gpus: 2);
        scenario.Write("0.hung", "");
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 2));
        var result = await scenario.Run("validate", "sweep.yaml");
        result.MustSucceed();
        Assert.Mentions(result.Errors, "not using cuda:0");
    }

    [Fact]
    public async Task The_report_of_a_machine_names_a_broken_and_a_hung_GPU()
    {
        await using var scenario = CreateScenario(gpus: 3);
        scenario.Write("1.broken", "");
        scenario.Write("2.hung", "");
        var result = await scenario.Run("devices", "--here", "-o", "json");
        result.MustEndWith(1);
        Assert.Collection(
            result.Json.GetProperty("blockers").EnumerateArray().Take(2),
            broken => Assert.Mentions($"{broken}", "cuda:1", "ECC"),
            hung => Assert.Mentions($"{hung}", "cuda:2", "nvidia-smi")
        );
    }

    [Fact]
    public async Task A_trial_that_its_time_limit_cut_short_is_marked()
    {
        await using var scenario = new Scenario();
        var spec = Specs
            .Tiny(steps: 100_000, workers: 1, every: 100_000)
            .Replace("max_failed: 2", "max_trial_hours: 0.0001");
        var sweep = Parse(await scenario.Run("run", scenario.Write("sweep.yaml", spec), "--id", "short", "-o", "json"));
        Assert.Equal(State.CutShort, sweep.Status.Trials[0].State);
        Assert.Mentions((await scenario.Run("get", "short")).Output, "cut short");
        Assert.Mentions(File.ReadAllText(Path.Combine(scenario.Results, "short/trials.csv")), "cut short");
    }

    /// <summary>The pause is the fault. It's longer than the limit for a hang, and than the supervisor's patience.</summary>
    [Fact]
    [Trait("processes", "own")]
    public async Task A_hanging_file_system_is_no_hang_of_the_device()
    {
        await using var scenario = CreateImpatientScenario();
        using var disk = SmallDisk.MountFreezable(scenario.Results);
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 40, workers: 1, every: 20));
        var command = scenario.Divco("run", "sweep.yaml", "--id", "frozen", "-o", "json");
        var metrics = Path.Combine(scenario.Results, "frozen/trials/0/metrics.jsonl");
        await Deadline.Until(
            "a report",
            () => new FileInfo(metrics) is { Exists: true, Length: > 0 },
            Deadline.Training
        );
        disk.Freeze(seconds: 35);

        var sweep = Parse(new(await command.WaitForExit(Deadline.Training), command.Output.Text, command.Errors.Text));
        output.WriteLine($"{command.Errors.Text}\n{ReadLog(scenario, "silo-0")}");
        Assert.Equal(State.Succeeded, sweep.Status.Trials[0].State);
        Assert.DoesNotContain("hung", ReadLog(scenario, "silo-0"), StringComparison.Ordinal);
        Assert.DoesNotContain("restarting", command.Errors.Text, StringComparison.Ordinal);
    }

    /// <summary>The pause is the fault. It's longer than the trial's limit, the limit for a hang, and the supervisor's patience.</summary>
    [Fact]
    [Trait("processes", "own")]
    public async Task A_suspended_job_is_no_hang_and_uses_up_no_time_limit()
    {
        await using var scenario = CreateImpatientScenario();
        var spec = Specs.Tiny(steps: 30, workers: 1, every: 15).Replace("max_failed: 2", "max_trial_hours: 0.008");
        var command = scenario.Divco("run", scenario.Write("sweep.yaml", spec), "-o", "json");
        await command.WaitForLine("trains on");
        List<int> job = [command.Id, .. scenario.Processes.Servers()];
        job.ForEach(process => Signals.Send(process, Signal.Stop));
        await Task.Delay(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken);
        job.ForEach(process => Signals.Send(process, Signal.Continue));

        var sweep = Parse(new(await command.WaitForExit(Deadline.Training), command.Output.Text, command.Errors.Text));
        Assert.Equal(State.Succeeded, sweep.Status.Trials[0].State);
        Assert.DoesNotContain("restarting", command.Errors.Text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_run_says_why_it_uses_the_CPU_if_the_driver_shows_no_GPU()
    {
        await using var scenario = CreateScenario(gpus: 0);
        var command = scenario.Divco("run", scenario.Write("sweep.yaml", Specs.Tiny()), "-o", "json");
        Assert.Mentions(await command.WaitForLine("using the CPU"), "NVIDIA driver", "nvidia-smi");
    }

    [Theory]
    [InlineData(">/dev/full 2>&1")]
    [InlineData("> >(true) 2>&1")]
    public async Task A_run_ends_well_if_neither_its_output_nor_its_log_can_be_written(string redirection)
    {
        await using var scenario = new Scenario();
        using var logs = SmallDisk.Mount(new ResultsLayout(scenario.Results).ServerLogs, megabytes: 1);
        logs.Fill();
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 4, workers: 1));
        Assert.Equal(
            0,
            await StartRedirected(scenario, redirection, "run", "sweep.yaml", "--id", "mute")
                .WaitForExit(Deadline.Training)
        );
        Assert.Equal(State.Succeeded, Parse(await scenario.Run("get", "mute", "-o", "json")).Status.State);
        Assert.Equal(1, await StartRedirected(scenario, ">/dev/full", "get", "mute").WaitForExit());
    }

    private static async Task AssertPageAndMetricsShowTwoCordoned(Scenario scenario, Server server)
    {
        var cancel = TestContext.Current.CancellationToken;
        var login = new Uri(await scenario.Divco("board").WaitForLine("/login?key="));
        using var browser = await BoardClient.Open(login);
        var page = await browser.GetStringAsync(new Uri(login, "devices"), cancel);
        Assert.Mentions(page, "cordoned", "other programs", "cordoned", "cuda:1");

        // The dashboard draws this gauge by its label.
        var metrics = await browser.GetStringAsync(new Uri(server.Admin, "metrics"), cancel);
        Assert.Matches("""divco_device_count\{.*divco_state="cordoned".*\} 2\b""", metrics);
    }

    private static DivcoProcess StartRedirected(Scenario scenario, string redirection, params string[] arguments) =>
        scenario.Start(
            "divco",
            "/bin/bash",
            ["-c", $"exec \"$@\" {redirection}", "bash", Installation.Divco, .. arguments]
        );

    /// <summary>Returns a scenario in which 15 s without progress, or without an answer to the supervisor, count as a hang.</summary>
    private static Scenario CreateImpatientScenario() =>
        new() { Environment = { ["DIVCO_SERVER_STALL_MINUTES"] = "0.25" } };

    private static Scenario CreateScenario(int gpus)
    {
        var scenario = new Scenario();
        scenario.UseNullGpus(gpus);
        scenario.Environment["NULLGPU_FAULTS"] = scenario.Folder;
        scenario.Environment["DIVCO_SERVER_STALL_MINUTES"] = "0.5";
        return scenario;
    }

    private static string CreateSweep(int trials, int steps) =>
        Specs
            .Tiny(steps, workers: 1, every: steps / 2)
            .Replace(
                "max_trials: 1, max_concurrent: 1, max_failed: 2",
                $"max_trials: {trials}, max_concurrent: 8, max_failed: 0"
            )
            .Replace("{data: 4}", "{data: 1}");

    private static Sweep Parse(CommandResult result)
    {
        result.MustSucceed();
        return ResultsJson.Read<Sweep>(result.Json.GetRawText());
    }

    private static Dictionary<string, string> ListHashes(Sweep sweep) =>
        sweep.Status.Trials.ToDictionary(trial => trial.Id, trial => trial.Checkpoint.StateSha256);

    private static Task WaitForUpdate(Scenario scenario, int gpu) =>
        Deadline.Until(
            $"an update on GPU {gpu}",
            () => scenario.GpuLog.Events.Any(entry => entry.Kind == "update" && entry.Gpu == gpu),
            Deadline.Training
        );

    private static Task WaitForHang(Scenario scenario) =>
        Deadline.Until(
            "a GPU to hang",
            () => scenario.GpuLog.Events.Any(entry => entry.Kind == "injected"),
            Deadline.Training
        );

    private static Task WaitForLog(Scenario scenario, string server, string text, int times) =>
        Deadline.Until(
            $"'{text}' in the log of {server}",
            () => ReadLog(scenario, server).Split(text).Length > times,
            Deadline.Training
        );

    private static string ReadLog(Scenario scenario, string server) =>
        File.ReadAllText(Path.Combine(scenario.Results, ".divco", "logs", $"{server}.log"));
}
