using DivCo.Cli.Commands;
using DivCo.Cli.LocalCluster;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Cli.Tests;

/// <summary>What the commands say and choose when a user goes on with trained work.</summary>
public sealed class ContinuingTests
{
    [Fact]
    public void A_run_names_the_changes_that_make_it_train_from_step_0()
    {
        Sweep[] earlier = [Create("old", new TrialSpec())];
        var changed = new TrialSpec
        {
            Optimizer = new OptimizerSpec { Lr = 0.5 },
            Steps = 5000,
        };
        var message = EarlierRun.Explain(Create("new", changed), earlier)!;
        Assert.Mentions(message, "optimizer.lr", "0.5", "0.0002", "start_from: old/0");
        Assert.DoesNotContain("5000", message, StringComparison.Ordinal);

        var reused = Create("new", changed);
        reused.Status.Trials[0].Reused = new Reuse();
        Assert.Null(EarlierRun.Explain(reused, earlier));
        Assert.Null(EarlierRun.Explain(Create("new", new TrialSpec { Step = "vae.py:Step" }), earlier));
        Assert.Null(EarlierRun.Explain(Create("new", new TrialSpec { Steps = 5000 }), earlier));
        Assert.Null(EarlierRun.Explain(Create("new", new TrialSpec(changed) { StartFrom = "old" }), earlier));
    }

    [Fact]
    public void A_square_size_is_the_same_as_a_number_and_as_a_list()
    {
        var side = Value.ForNumber(8);
        var old = Create("old", new TrialSpec { Model = new() { ImageSize = side } });
        var next = Create("new", new TrialSpec { Model = new() { ImageSize = Value.ForList(side, side) } });
        Assert.Null(EarlierRun.Explain(next, [old]));
        Assert.Equal(ResultReuse.KeyOf(old.Spec.Trial), ResultReuse.KeyOf(next.Spec.Trial));

        next.Spec.Trial.Model.ImageSize = Value.ForList(side, Value.ForNumber(16));
        Assert.Mentions(EarlierRun.Explain(next, [old])!, "model.image_size", "16");
    }

    [Fact]
    public void A_step_with_other_code_and_other_images_is_another_project()
    {
        Sweep[] earlier = [Create("old", CreateTrial(code: 'a', "cats"))];
        Assert.Mentions(EarlierRun.Explain(Create("new", CreateTrial(code: 'b', "cats")), earlier)!, "other code");
        Assert.Mentions(EarlierRun.Explain(Create("new", CreateTrial(code: 'a', "dogs")), earlier)!, "dogs", "cats");
        Assert.Null(EarlierRun.Explain(Create("new", CreateTrial(code: 'b', "dogs")), earlier));

        static TrialSpec CreateTrial(char code, string folder) =>
            new()
            {
                Step = UploadName.Join("train.py:Step", new string(code, 64)),
                Dataset = new() { Path = folder },
            };
    }

    [Fact]
    public async Task The_changes_are_named_as_soon_as_any_trial_trains()
    {
        var sweep = Create("new", new TrialSpec { Optimizer = new() { Lr = 0.5 } });
        sweep.Status.Trials.Insert(0, new Trial { State = State.Queued });
        Sweep[] revisions = [sweep, sweep];
        List<string> messages = [];
        await EarlierRun
            .WatchAsync(revisions.ToAsyncEnumerable(), [Create("old", new TrialSpec())], messages.Add)
            .ToListAsync(TestContext.Current.CancellationToken);
        Assert.Mentions(Assert.Single(messages), "optimizer.lr", "0.5");
    }

    [Theory]
    [InlineData("image_distance", 1)]
    [InlineData("loss_g", 0)]
    [InlineData("recent_loss", 0)]
    public void An_earlier_checkpoint_is_not_recommended_for_the_loss_of_one_batch(string metric, int expected)
    {
        Checkpoint[] kept = [CreateCheckpoint(step: 10, value: 0.5), CreateCheckpoint(step: 20, value: 0.8)];
        List<string> messages = [];
        BestCheckpoint.Mention("s/0", kept, new Metric { Name = metric, Goal = "minimize" }, messages.Add);
        Assert.Equal(expected, messages.Count);

        Checkpoint CreateCheckpoint(int step, double value) =>
            new()
            {
                Name = $"step-{step}",
                Step = step,
                Metrics = { [metric] = value },
            };
    }

    [Theory]
    [InlineData(0.4, 0)]
    [InlineData(0.52, 0)]
    [InlineData(0.6, 1)]
    public void Checkpoints_are_compared_on_the_rows_that_they_share(double onSharedRows, int expected)
    {
        Checkpoint[] kept =
        [
            new() { Name = "early", Metrics = { ["x"] = 0.5, ["x_error"] = 9 } },
            new()
            {
                Name = "last",
                Metrics =
                {
                    ["x"] = 0.8,
                    ["subset/x"] = onSharedRows,
                    ["subset/stderr/x"] = 0.02,
                },
            },
        ];
        List<string> messages = [];
        BestCheckpoint.Mention("s/0", kept, new Metric { Name = "x", Goal = "minimize" }, messages.Add);
        Assert.Equal(expected, messages.Count);
    }

    [Fact]
    public void Work_that_goes_on_under_a_new_id_is_mentioned_under_both()
    {
        var old = Create("old", new TrialSpec());
        var next = Create("next", new TrialSpec());
        old.Status.SubmittedAt = new() { Seconds = 1 };
        next.Status.SubmittedAt = new() { Seconds = 2 };
        next.Status.Trials[0].Steps = 1000;
        next.Status.Trials[0].Reused = new Reuse { TrialId = "old/0", Steps = 572 };
        Assert.Mentions(EarlierRun.Explain(next, [old])!, "572", "old/0", "next");
        Assert.Null(EarlierRun.Explain(next, [old, next]));

        Assert.Equal("next", BestCheckpoint.FindNewer(old, [old, next]));
        Assert.Null(BestCheckpoint.FindNewer(next, [old, next]));
        next.Spec.Name = "unrelated";
        Assert.Null(BestCheckpoint.FindNewer(old, [old, next]));
    }

    [Fact]
    public void Keeping_the_best_trials_spares_those_that_may_still_train()
    {
        (State State, int? Rank, bool HasCheckpoint)[] trials =
        [
            (State.Failed, null, true),
            (State.Succeeded, 1, false),
            (State.Succeeded, 3, true),
            (State.Succeeded, 2, true),
            (State.Running, 4, true),
            (State.Paused, 5, true),
            (State.Queued, 6, true),
            (State.Stopped, 7, true),
        ];
        var sweep = new Sweep { Status = new SweepStatus() };
        foreach (var (index, (state, rank, hasCheckpoint)) in trials.Index())
        {
            var trial = new Trial
            {
                Id = $"s/{index}",
                State = state,
                Checkpoint = hasCheckpoint ? new() : null,
            };
            sweep.Status.Trials.Add(rank is { } known ? new Trial(trial) { Rank = known } : trial);
        }

        Assert.Equal(["s/0", "s/2", "s/7"], DeleteCommand.SelectAllButBest(sweep, keep: 1).Select(trial => trial.Id));
    }

    private static Sweep Create(string id, TrialSpec trial) =>
        new()
        {
            Id = id,
            Spec = SweepDefaults.Apply(new SweepSpec { Name = "photos", Trial = trial }),
            Status = new SweepStatus { Best = $"{id}/0", Trials = { new Trial { State = State.Running } } },
        };
}
