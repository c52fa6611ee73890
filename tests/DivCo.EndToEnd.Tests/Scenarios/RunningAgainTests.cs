using DivCo.Api.V1;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests that a continued sweep keeps its trials, and ends with the results of an uninterrupted one.</summary>
[Trait("speed", "long")]
public sealed class RunningAgainTests
{
    private static readonly string _plain = Specs.Tiny(steps: 4, workers: 1, every: 2);

    [Fact]
    public async Task More_steps_continue_all_trials_of_a_search_that_learns()
    {
        await using var scenario = new Scenario();
        await scenario.Server("only");
        string[] search = ["--set", "method=auto", "--set", "limits={max_trials: 12, max_concurrent: 1}", "--resume"];
        var first = await Train(scenario, search);
        var longer = await Train(scenario, [.. search, "--set", "steps=6"]);
        Assert.Equal(
            first.Status.Trials.Select(one => one.Parameters),
            longer.Status.Trials.Select(one => one.Parameters)
        );
        Assert.All(longer.Status.Trials, trial => Assert.Mentions(trial.Start, "step-000004"));

        var winner = longer.Status.Trials[first.Status.Trials.ToList().FindIndex(one => one.Id == first.Status.Best)];
        var (name, value) = Assert.Single(winner.Parameters);
        var whole = await Train(scenario, "--set", "steps=6", "--set", $"{name}={value.NumberValue:R}");
        Assert.Equal(whole.Status.Trials[0].Checkpoint.StateSha256, winner.Checkpoint.StateSha256);
        Assert.Equal(ListPictures(whole.Status.Trials[0]), ListPictures(winner));

        Assert.Equal(first.Id, longer.Id);
        Assert.Equal(ListHashes(first), ListHashes(await scenario.Sweep($"{first.Id}-before-1").WaitForSuccess()));

        static IEnumerable<string> ListHashes(Sweep sweep) =>
            sweep.Status.Trials.Select(trial => trial.Checkpoint.StateSha256);

        static IEnumerable<string?> ListPictures(Trial trial) =>
            Directory.GetFiles(Path.GetDirectoryName(trial.Sample)!).Select(Path.GetFileName).Order();
    }

    [Fact]
    public async Task A_wider_grid_and_an_evaluation_train_only_what_is_new()
    {
        await using var scenario = new Scenario();
        await scenario.Server("only");
        string[] grid = ["--set", "method=grid", "--set", "limits.max_trials=null", "--set"];
        string[] wider = [.. grid, "parameters.lambda_contra=[0.5, 1]", "--set", "evaluation={samples: 100}"];
        var first = await Train(scenario, [.. grid, "parameters.lambda_contra=[1]", "--id", "mine"]);
        (await scenario.Run(["submit", scenario.Write("s.yaml", _plain), .. wider, "--id", "mine"])).MustEndWith(2);

        var second = await Train(scenario, [.. wider, "--id", "mine", "--resume"]);
        Assert.Equal(("mine", 2), (second.Id, second.Status.Trials.Count));
        Assert.Equal(first.Status.Trials[0].Checkpoint.Name, second.Status.Trials[0].Checkpoint.Name);
        Assert.Mentions(second.Status.Trials[0].Start, "step-000004");
        Assert.Equal(ListResults(await Train(scenario, wider)), ListResults(second));

        Assert.Mentions((await scenario.Run("export", "mine")).Errors, second.Status.Best);
        Assert.Mentions((await scenario.Run("export", "mine-before-1")).Errors, "mine-before-1/0");
        (await scenario.Run("delete", "mine", "mine-before-1", "--yes")).MustSucceed();
        Assert.Single((await Train(scenario, "--id", "mine")).Status.Trials);

        static IEnumerable<string> ListResults(Sweep sweep) =>
            sweep
                .Status.Trials.Select(one =>
                    $"{one.Checkpoint.StateSha256} {one.Checkpoint.Metrics["frechet_distance"]}"
                )
                .Order();
    }

    [Fact]
    public async Task Other_workers_continue_in_place_and_a_finished_sweep_trains_anew()
    {
        await using var scenario = new Scenario();
        string[] run = ["run", scenario.Write("s.yaml", _plain), "--devices", "cpu:2", "-o", "json"];
        scenario.Environment["DIVCO_SERVER_STOP_AFTER_STEP"] = "2";
        var id = GetId(await scenario.Run(run));
        scenario.Environment.Clear();
        var edited = await scenario.Run([.. run, "--set", "batch_size=4", "--set", "steps=2"]);
        Assert.NotEqual(id, GetId(edited));
        Assert.Mentions(edited.Errors, "training anew", $"resume {id}");

        var continued = await scenario.Run([.. run, "--set", "resources.workers=2"]);
        var anew = await scenario.Run(run);
        Assert.Equal((id, $"{id}-2"), (GetId(continued), GetId(anew)));
        Assert.Mentions(anew.Errors, $"--resume-id {id}");
        Assert.Equal(Hashes.From(continued), Hashes.From(anew));

        static string GetId(CommandResult result) => result.Json.GetProperty("id").GetString()!;
    }

    private static async Task<Sweep> Train(Scenario scenario, params string[] options) =>
        await (await scenario.Submit(_plain, options)).WaitForSuccess();
}
