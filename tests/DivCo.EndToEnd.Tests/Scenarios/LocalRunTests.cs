using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of <c>divco run</c> when the command ends before its sweep is finished.</summary>
public sealed class LocalRunTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task An_interrupted_run_saves_a_checkpoint_and_later_reaches_the_hash_of_an_undisturbed_run()
    {
        await using var scenario = new Scenario();
        var run = Start(scenario, "mine");
        await run.WaitForLine("/0 checkpoint ", Deadline.Training);
        run.Send(Signal.Interrupt);
        Assert.Equal(130, await run.WaitForExit());
        await run.WaitForLine("mine stopped");

        // Output is often saved in logs, so it must not contain a login link that any reader could use.
        Assert.Mentions(run.Output.Text, "browser: http://127.0.0.1:");
        Assert.DoesNotContain("login?key", $"{run.Output.Text}{run.Errors.Text}", StringComparison.Ordinal);
        Assert.Empty(scenario.Processes.Servers());
        CheckpointFiles.MustVerify(
            Path.Combine(
                scenario.Results,
                "mine",
                "trials",
                "0",
                "checkpoints",
                CheckpointFiles.Names(scenario, "mine").Last()
            )
        );

        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(await Run(scenario, "mine")));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Killed_it_leaves_no_servers_and_no_running_trial()
    {
        await using var scenario = new Scenario();
        var killed = Start(scenario, "first");
        await killed.WaitForLine("/0 checkpoint ", Deadline.Training);
        await killed.Kill();
        await Deadline.Until("the servers to end", () => scenario.Processes.Servers().Count == 0);
        foreach (var log in Directory.GetFiles(new ResultsLayout(scenario.Results).ServerLogs))
        {
            TestContext.Current.TestOutputHelper?.WriteLine($"{log}:\n{File.ReadAllText(log)}"); // only shown after a failure
        }

        foreach (var file in (string[])["sweep.json", "trials.csv"])
        {
            Assert.DoesNotMatch(
                "STATE_RUNNING|,running,",
                File.ReadAllText(Path.Combine(scenario.Results, "first", file))
            );
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task After_a_kill_the_next_run_has_the_devices_to_itself()
    {
        await using var scenario = new Scenario();
        var killed = Start(scenario, "first");
        await killed.WaitForLine("/0 checkpoint ", Deadline.Training);
        scenario.Processes.KillAll();

        var second = await Run(scenario, "second");
        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(second));
        Assert.Mentions((await scenario.Run("get", "first", "--results", scenario.Results)).Output, "interrupted");
        Assert.Empty(scenario.Processes.Servers());

        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(await Run(scenario, "first")));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_that_dies_again_and_again_ends_the_run_at_once_and_the_next_run_goes_on()
    {
        await using var scenario = new Scenario();
        var run = new LocalRun(scenario, BaselineRun.Short.Spec, "mine", processes: 2);
        await Deadline.Until("the first losses", () =>
            run.HasEnded || new LossReports(scenario.Results, "mine").Last() is not null
        );
        for (int deaths = 0, before = 0; deaths < 5; deaths++)
        {
            // The first kill happens during the training, and the later ones while the server starts.
            await Deadline.Until(
                "silo-0 to be back",
                () => run.HasEnded || (run.ProcessOf("silo-0") is { } id && id != before),
                instead: run.ToString
            );
            before = run.ProcessOf("silo-0") ?? before;
            Signals.Send(before, Signal.Kill);
        }

        var ended = await run.End();
        Assert.True(ended.ExitCode == 1, $"{run}");
        Assert.Mentions(ended.Errors, "silo-0", "5 times", "60 s", "code 137");
        Assert.Mentions(ended.Errors, "is saved", "repeat the same call");
        Assert.Empty(scenario.Processes.Servers());
        Assert.Equal(await BaselineRun.Short.Hashes(), Hashes.From(await Run(scenario, "mine")));
    }

    private static DivcoProcess Start(Scenario scenario, string id) => scenario.Divco(Arguments(scenario, id));

    private static Task<CommandResult> Run(Scenario scenario, string id) =>
        scenario.Run([.. Arguments(scenario, id), "--output", "json"]);

    private static string[] Arguments(Scenario scenario, string id) =>
        [
            "run",
            scenario.Write("sweep.yaml", BaselineRun.Short.Spec),
            "--id",
            id,
            "--processes",
            "2",
            "--devices",
            "cpu:1",
            "--results",
            scenario.Results,
        ];
}
