using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Board;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cli.Tests.Connection;

/// <summary>Random sweeps with pruning, failures, confirm, stops, kills and extensions, as each interface shows them.</summary>
public sealed class SameAnswerTests : IDisposable
{
    private readonly TemporaryFolder _results = new();

    public static TheoryData<int> Seeds =>
        [.. Enumerable.Range(0, int.Parse(Environment.GetEnvironmentVariable("DIVCO_TEST_SWEEPS") ?? "8"))];

    [Theory]
    [MemberData(nameof(Seeds))]
    public async Task All_interfaces_name_the_same_results_and_no_request_loses_one(int seed)
    {
        var chance = new Random(seed);
        var sweep = new UntrainedSweep(_results, CreateSpec(seed), (trial, step) =>
            new Random((seed * 7919) + (trial.Index * 104_729) + (step * step)).NextDouble()
        );
        for (var round = 0; round < 3; round++)
        {
            while (!sweep.State.Phase.HasEnded())
            {
                await Disturb(sweep, chance);
                sweep.Decide();
            }

            sweep.WriteDecisions();
            if (chance.Next(2) == 0)
            {
                sweep.WriteSummary(); // otherwise, a kill came before it
            }

            await Compare(sweep);
            var before = ListResults(sweep.Show());
            await Request(sweep, chance);
            Assert.Equal(before, ListResults(sweep.Show()));
            sweep.Decide();
        }
    }

    [Fact]
    public void More_steps_are_refused_for_a_trial_without_time_unless_it_gets_more()
    {
        var spec = UntrainedSweep.CreateSearch("s", trials: 1, steps: 50);
        spec.Limits.MaxTrialHours = 2;
        var sweep = new UntrainedSweep(_results, spec, (_, step) => step).Finish();
        Assert.Mentions(sweep.Plan(new() { Steps = 80 }).Refusal!, "trial 0", "max_trial_hours", "max_trial_hours=4");
        Assert.Equal(
            1,
            sweep
                .Plan(
                    new()
                    {
                        Steps = 80,
                        Limits = new() { MaxTrialHours = 4 },
                    }
                )
                .Plan!.ContinuedTrials
        );
    }

    [Fact]
    public void A_test_without_a_rival_is_refused_but_a_repeated_total_is_harmless()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 1, steps: 10), (_, _) => 1).Finish();
        Assert.Mentions(sweep.Plan(new() { Confirm = true }).Refusal!, "confirm");
        var repeated = sweep
            .Plan(
                new()
                {
                    Steps = 10,
                    Limits = new() { MaxTrials = 1 },
                }
            )
            .Plan!;
        Assert.Equal((0, 0), (repeated.NewTrials, repeated.ContinuedTrials));
    }

    [Fact]
    public void A_resumption_says_which_trials_continue_and_is_refused_if_none_can()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 4, steps: 10), (_, _) => double.NaN);
        sweep.State = SweepControl.Stop(sweep.State, index: null);
        var plan = ResumptionPlanner.Plan(sweep.Finish().State, trial: null, UntrainedSweep.Owner).Plan!;
        Assert.Equal((3, 1), (plan.ContinuedTrials, plan.NewTrials));

        sweep.State = SweepControl.Resume(sweep.State, index: null);
        Assert.Equal(0, ResumptionPlanner.Plan(sweep.State, trial: null, UntrainedSweep.Owner).Plan!.ContinuedTrials);
        var refusal = ResumptionPlanner.Plan(sweep.Finish().State, trial: null, UntrainedSweep.Owner).Refusal;
        Assert.Mentions(refusal!, "no trial can train", sweep.State.Reason);
    }

    [Fact]
    public async Task A_pruned_trial_that_more_steps_take_back_trains_to_a_newer_result()
    {
        var spec = CreateSpec(seed: 1);
        spec.Trial.Steps = 60;
        spec.Trial.Optimizer = new() { Schedule = "linear", DecayFrom = 10 };
        spec.Trial.Checkpoint.KeepLast = 6;
        spec.EarlyTerminate = new() { Type = "asha", MinSteps = 20 };
        var sweep = new UntrainedSweep(_results, spec, (trial, step) => trial.Index + (1.0 / step)).Finish();
        Assert.Contains(sweep.State.Trials, trial => trial.PrunedAt == 20);

        var request = new ExtendRequest { Steps = 70 };
        Assert.Equal(3, sweep.Plan(request).Plan!.ContinuedTrials);
        await sweep.Extend(request);
        sweep.Decide();
        Assert.All(sweep.Finish().Show().Status.Trials, trial => Assert.InRange(trial.ResultStep, 20, 70));
    }

    [Fact]
    public void A_trial_with_steps_keeps_the_length_of_an_epoch_after_its_workers_have_gone()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 1, steps: 20), (_, _) => 1);
        sweep.Advance(sweep.State.Trials[0]);
        sweep.State = SweepControl.Stop(sweep.State, index: null);
        Assert.Equal(UntrainedSweep.Every, sweep.Finish().Show().Status.Trials[0].StepsPerEpoch);
    }

    [Fact]
    public void Another_extension_with_the_same_id_is_no_repetition()
    {
        var first = new ExtendRequest { RequestId = "a", MoreTrials = 1 };
        Assert.Equal(RequestId.Describe(first), RequestId.Describe(first.Clone()));
        Assert.NotEqual(RequestId.Describe(first), RequestId.Describe(new(first) { MoreTrials = 2 }));
    }

    [Theory]
    [InlineData(true, SweepPhase.Failed)]
    [InlineData(false, SweepPhase.Succeeded)]
    public void A_search_of_a_loop_that_validates_needs_a_goal_from_any_client(bool isUnchecked, SweepPhase end)
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 2, steps: 20), (_, _) => 1);
        var submission = new Submission(sweep.State.Spec!, UntrainedSweep.Owner, Call: null)
        {
            HasUncheckedGoal = isUnchecked,
        };
        sweep.State = SweepPlan.Next(SubmissionRules.Admit(new(), submission, DateTimeOffset.UnixEpoch).State!);
        Assert.Equal(end, sweep.Finish().State.Phase);
        Assert.Equal(isUnchecked, sweep.State.Reason.StartsWith("goal:", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_trial_that_was_deleted_without_a_server_loses_its_rank()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 2, steps: 10), (trial, _) =>
            trial.Index
        );
        sweep.Finish().Folder.DeleteTrials(new() { Trials = { 1 } });
        var status = (await Get()).Status;
        Assert.Equal(("s/0", 1, false), (status.Best, status.Trials[0].Rank, status.Trials[1].HasRank));
    }

    [Fact]
    public void A_trial_only_names_pictures_that_exist_and_its_result_has_none_of_a_later_step()
    {
        var sweep = new UntrainedSweep(_results, UntrainedSweep.CreateSearch("s", 1, steps: 40), (_, step) =>
            step == 20 ? 1 : 0
        );
        Assert.Equal("", sweep.Finish().Show().Status.Trials[0].Sample);

        var folders = sweep.Folder.GetTrial(0);
        Directory.CreateDirectory(folders.Samples);
        File.WriteAllText(folders.GetPicture(10), "");
        File.WriteAllText(folders.GetPicture(30), "");
        var trial = sweep.Show().Status.Trials[0];
        Assert.Equal((folders.GetPicture(10), folders.GetPicture(30)), (trial.ResultSample, trial.Sample));
    }

    public void Dispose() => _results.Dispose();

    private static SweepSpec CreateSpec(int seed)
    {
        var spec = UntrainedSweep.CreateSearch("s", trials: 3, steps: 25);
        spec.EarlyTerminate = (seed % 3) switch
        {
            0 => new()
            {
                Type = "asha",
                MinSteps = 10,
                Eta = 2,
            },
            1 => new() { Type = "median", MinSteps = 10 },
            _ => null,
        };
        spec.Confirm = seed % 8 == 3;
        if (seed % 4 == 2)
        {
            spec.Limits.MaxTrialHours = 1;
        }

        if (seed % 2 == 1)
        {
            spec.Goal[0] = new() { Name = MetricNames.ImageDistance };
            spec.Parameters["tau"] = spec.Parameters["arguments.lr"];
            spec.Parameters.Remove("arguments.lr");
            spec.Trial.ClearModule();
            spec.Trial.Dataset = new() { Name = "fashion-mnist" };
        }

        return spec;
    }

    private static List<string> ListResults(Sweep sweep) =>
        [
            .. from trial in sweep.Status.Trials
            where trial.HasValue
            let metrics = string.Join(' ', trial.ResultMetrics.OrderBy(one => one.Key, StringComparer.Ordinal))
            select $"{trial.Id}: {trial.Value} at step {trial.ResultStep}, {metrics}",
        ];

    private static async Task Request(UntrainedSweep sweep, Random chance)
    {
        var spec = sweep.State.Spec!;
        ExtendRequest? request = chance.Next(6) switch
        {
            0 => null,
            1 => new() { MoreTrials = 1, Resume = true },
            2 => new() { Limits = new() { MaxTrialHours = 10 } },
            _ => new() { Steps = spec.Trial.Steps + 8 },
        };
        if (request is null)
        {
            sweep.State = SweepControl.Resume(sweep.State, index: null);
        }
        else if (sweep.Plan(request).Plan is { } plan)
        {
            await sweep.Extend(request);
            Assert.True(sweep.State.ChecksKeptTrials || plan.ContinuedTrials == sweep.State.Live().Count());
        }
    }

    private async Task Disturb(UntrainedSweep sweep, Random chance)
    {
        var live = sweep.State.Live().ToList();
        var trial = live[chance.Next(live.Count)];
        switch (chance.Next(20))
        {
            case 0:
                sweep.State = SweepControl.Stop(sweep.State, index: null);
                break;
            case 1:
                sweep.State = SweepControl.Stop(sweep.State, trial.Index);
                break;
            case 2:
                sweep.Advance(trial, TrialPhase.Failed);
                break;
            case 3:
                sweep.WriteSummary();
                break;
            case 4 or 5 or 6 when trial is { Stop: false, PauseStep: null }:
                // The servers die after this checkpoint is on disk, and before they have heard of it.
                sweep.WriteDecisions();
                sweep.Advance(trial, TrialPhase.Running);
                await Compare(sweep);
                break;
            default:
                sweep.Advance(trial);
                break;
        }
    }

    /// <summary>Compares the answers from a sweep's folder with those of a server that knows all reports.</summary>
    private async Task Compare(UntrainedSweep sweep)
    {
        var expected = sweep.Show();
        var decided = new DecisionFile(sweep.Folder, NullLogger.Instance).Read()!;
        var recovered = UnreportedWork.AddTo(
            SweepControl.Interrupt(decided),
            UnreportedWork.Read(decided, sweep.Folder)
        );
        var view = new SweepView(sweep.Folder, new(TimeProvider.System, NullLogger.Instance), isSimulated: false);
        Assert.Equal(ListResults(expected), ListResults(view.Create(recovered, recovered.Trials)));

        // Python reads this JSON.
        var read = await Get();
        Assert.Equal(ListResults(expected), ListResults(read));
        Assert.Equal(expected.Status.Trials.Select(one => one.Rank), read.Status.Trials.Select(one => one.Rank));
        Assert.Equal(expected.Status.Best, read.Status.Best);
        if (expected.Status.Trials.FirstOrDefault(trial => trial.Rank == 1) is not { } best)
        {
            return;
        }

        Assert.Equal((best.Id, best.ResultStep), (read.Status.Best, (int)best.ResultMetrics["seen"]));
        await CompareCheckpoint(best);
        CompareTables(read, best);
    }

    /// <summary>Checks the choice of <c>export</c>, <c>generate</c> and <c>load</c>.</summary>
    private async Task CompareCheckpoint(Trial best)
    {
        var folder = new ClusterApi(() => new ResultsReader(_results), CancellationToken.None);
        var chosen = new CheckpointAddress("s", null, null).Choose(
            best.Id,
            await folder.ListCheckpointsAsync(best.Id),
            null
        );
        Assert.Equal((best.ResultStep, true), (chosen.Step, Directory.Exists(chosen.Path)));
    }

    private static void CompareTables(Sweep read, Trial best)
    {
        var page = JsonSerializer.SerializeToNode(TrialColumns.Create(read, read.Status.Trials, 0), ChartJson.Options)!;
        var seen = page["metrics"]!.AsArray().Single(column => $"{column!["name"]}" == "seen")!["values"]!;
        var lines = TrialsCsv.Write(read.Status.Trials).Split('\n');
        foreach (var (row, trial) in read.Status.Trials.Index().Where(one => one.Item.HasValue))
        {
            var cells = lines[0].Split(',').Zip(SplitCells(lines[row + 1])).ToDictionary();
            var step = $"{trial.ResultStep}";
            Assert.Equal(
                (step, step),
                (cells["best_step"], cells.GetValueOrDefault("at_best_step.seen") ?? cells["metrics.seen"])
            );
            Assert.Equal((step, step), ($"{page["fields"]!["resultStep"]![row]}", $"{seen[row]}"));
            Assert.Equal(
                (trial.Id == best.Id, cells["rank"]),
                (cells["rank"] == "1", $"{page["fields"]!["rank"]![row]}")
            );
        }

        // Only the reason is ever quoted.
        static string[] SplitCells(string line) =>
            string.Concat(line.Split('"').Where((_, i) => i % 2 == 0)).Split(',');
    }

    private async Task<Sweep> Get() =>
        ResultsJson.Read<Sweep>((await Divco.RunAsync("get", "s", "-o", "json", "--results", _results)).Out);
}
