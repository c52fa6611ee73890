namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Who may run a step's code, and what its user sees.</summary>
[Trait("speed", "long")]
public sealed class StepCommandTests
{
    private const string Failing = """
        import divco, train

        class Failing(train.Gan):
            def train_step(self, batch, step):
                if step == 2:
                    print("\x1b[31mlast words")
                    raise ValueError("too late")
                return super().train_step(batch, step)

        def main():
            return divco.Loop(Failing().train_step, train.create_data())
        """;

    [Fact]
    public async Task A_server_runs_no_step_unless_its_own_operator_allows_it()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 2));
        await scenario.Server("strict");
        var refused = await scenario.Run("submit", "sweep.yaml");
        Assert.Equal(2, refused.ExitCode);
        Assert.Mentions(refused.Errors, "trial.module", "train.py:main", "--allow-code");
        Assert.Empty(Directory.GetFiles(Path.Combine(scenario.Results, ".uploads"), "*.bundle"));

        // Another server of the cluster admits the sweep, but only the strict one has a device.
        var open = await scenario.Server("open", devices: 0, options: "--allow-code");
        (await scenario.Run("submit", "sweep.yaml", "--id", "s", "--server", $"{open.Address}")).MustSucceed();
        var ended = await scenario.Run("watch", "s");
        Assert.Mentions(ended.Output, "s/0", "failed", "strict", "--allow-code");
    }

    [Fact]
    public async Task A_download_has_the_code_but_a_stranger_must_trust_it()
    {
        await using var scenario = CreateScenario();
        await scenario.Server("only", options: "--allow-code");
        await (await scenario.Submit(SmallStep.CreateSweep(steps: 2), "--id", "s")).WaitForSuccess();
        (await scenario.Run("download", "s/0", "--to", "one")).MustSucceed();
        Assert.Single(Directory.GetFiles(Path.Combine(scenario.Folder, "one/.uploads")));

        (await scenario.Run("download", "s", "--to", "copy")).MustSucceed();
        File.Delete(Path.Combine(scenario.Folder, "train.py"));
        scenario.Environment["DIVCO_TRUSTED_CODE"] = Path.Combine(scenario.Folder, "stranger");
        string[] again = ["run", "copy/s/spec.yaml", "--results", "again", "--devices", "cpu:1"];
        Assert.Mentions((await scenario.Run(again)).Errors, "train.py:main", "--trust-code");
        (await scenario.Run([.. again, "--trust-code"])).MustSucceed();
    }

    [Fact]
    public async Task A_run_shows_the_rules_then_the_output_and_the_traceback_once()
    {
        await using var scenario = CreateScenario();
        scenario.Write("failing.py", Failing);
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 4));
        string[] run = ["run", "sweep.yaml", "--id", "s", "--devices", "cpu:1", "--set", "module=failing.py:main"];
        var unknown = await scenario.Run([.. run, "--set", "goal={loss_gg: minimize}"]);
        Assert.Equal(2, unknown.ExitCode);
        Assert.Mentions(unknown.Errors, "goal", "loss_gg", "g, d");

        var failed = await scenario.Run(run);
        Assert.Mentions(
            failed.Output,
            "6 examples",
            "train_step() trains",
            "the optimizer of G",
            "failing.py\", line 7",
            "too late"
        );
        Assert.Contains("trial 0: last words\n", failed.Errors + "\n", StringComparison.Ordinal);
        Assert.Equal(2, (failed.Output + failed.Errors).Split("Traceback").Length);
        Assert.Mentions((await scenario.Run("logs", "s/0")).Output, "output: last words", "too late");
    }

    [Fact]
    public async Task Verify_kills_a_server_in_a_step_and_gets_one_hash()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 6, shards: 3));
        var verify = scenario.Divco("verify", "sweep.yaml", "--kill", "--workers", "2", "--devices", "cpu:2");
        Assert.True(await verify.WaitForExit(3 * Deadline.Training) == 0, $"{verify}");
    }

    [Fact]
    public async Task Every_table_marks_an_inexact_trial()
    {
        await using var scenario = CreateScenario();
        scenario.Write("sweep.yaml", SmallStep.CreateSweep(steps: 2, more: "exact: false"));
        var ended = await scenario.Run("run", "sweep.yaml", "--id", "s", "--devices", "cpu:1");
        Assert.Mentions(ended.Output, "succeeded, inexact", "exact: false");
        Assert.Mentions((await scenario.Run("get", "s")).Output, "succeeded, inexact");
        Assert.Mentions(File.ReadAllText(Path.Combine(scenario.Results, "s/trials.csv")), ",inexact", ",true");
    }

    private static Scenario CreateScenario()
    {
        TestPython.Require("torch");
        var scenario = new Scenario();
        SmallStep.Install(scenario, TestPython.Program);
        return scenario;
    }
}
