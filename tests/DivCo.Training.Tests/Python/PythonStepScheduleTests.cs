using System.Text.Json;
using DivCo.Protocol.V1;
using DivCo.Training.Children;
using DivCo.Training.Diagnosis;
using DivCo.Training.Python;
using DivCo.Training.Settings;

namespace DivCo.Training.Tests.Python;

public sealed class PythonStepScheduleTests
{
    private const int Steps = 30;

    private static readonly UpdateDefinition _late = new("d", ["D"], Every: 1, Start: 10, 1, 64, false);
    private static readonly PythonStepDefinition _step = new(
        "Gan",
        [new("g", ["G"], Every: 1, Start: 0, 1, 64, false), _late, _late with { Name = "r1", Every = 4 }],
        [],
        new Dictionary<string, JsonElement>(),
        null,
        new Dictionary<string, string>()
    );

    [Fact]
    public void A_lazy_update_counts_from_its_start()
    {
        var schedule = Create(new());
        Assert.Equal([10, 14, 18], Enumerable.Range(0, 20).Where(step => schedule.ListDue(step).Contains(2)));
        Assert.Equal([0], schedule.ListDue(9));
    }

    [Fact]
    public void The_warmup_the_decay_and_the_average_of_a_late_network_count_from_its_first_update()
    {
        var schedule = Create(
            new()
            {
                Lr = 1,
                Warmup = 4,
                Schedule = "linear",
                EmaDecay = 0.5,
            }
        );
        double[] rates = [.. ((int[])[10, 13, 14, 22]).Select(step => schedule.ListRates(_late, step)["D"])];
        Assert.Equal([0.25, 1, 1, 0.5], rates);
        Assert.Empty(schedule.ListDecays(9));
        Assert.Equal(2.0 / 11, schedule.ListDecays(10)["D"]);
        Assert.Equal(0.5, schedule.ListDecays(29)["D"]);
    }

    [Fact]
    public void Audits_begin_again_when_an_update_starts_and_surround_the_end_of_the_first_epoch() =>
        Assert.Equal(
            [0, 1, 2, 4, 8, 10, 11, 12, 14, 16, 18, 20, 21, 26],
            Enumerable.Range(0, Steps).Where(step => Create(new()).IsAudited(step, stepsPerEpoch: 21))
        );

    [Theory]
    [InlineData(8, 1, true)]
    [InlineData(8, 2, false)]
    [InlineData(12, 1, false)]
    [InlineData(14, 1, true)]
    public void An_audit_can_only_train_a_step_with_one_shard_and_all_started_updates(
        int step,
        int shards,
        bool isWhole
    ) => Assert.Equal(isWhole, Create(new()).IsRehearsedWhole(step, shards));

    [Fact]
    public void A_rehearsal_has_the_updates_that_have_started_and_never_goes_beyond_the_last_step()
    {
        var schedule = Create(new());
        Assert.Equal(["g"], schedule.PlanRehearsal(9, isLast: false).Updates.Select(update => update.Name));
        Assert.Equal(["g", "d", "r1"], schedule.PlanRehearsal(11, isLast: false).Updates.Select(update => update.Name));
        Assert.NotNull(schedule.PlanRehearsal(Steps - 1, isLast: false).Decays);
        Assert.True(schedule.PlanRehearsal(Steps, isLast: true) is { Step: Steps - 1, Decays: null });
    }

    [Theory]
    [InlineData(false, Steps - 1)]
    [InlineData(true, Steps)]
    public void After_the_last_step_only_an_iteration_gets_the_next_number(bool isIteration, int number)
    {
        var rehearsal = Create(new(), _step with { IsIteration = isIteration }).PlanRehearsal(Steps, isLast: true);
        Assert.Equal((Steps - 1, number), (rehearsal.Step, rehearsal.Updates[0].Step));
    }

    [Fact]
    public void Shards_are_compared_after_their_first_step_and_then_ever_more_rarely() =>
        Assert.Equal([1, 2, 4, 8, 16], Enumerable.Range(0, Steps).Where(PythonStepSchedule.IsCompared));

    [Fact]
    public void A_term_is_the_mean_of_the_shards_that_have_it()
    {
        ShardLosses[] shards = [new(new() { ["g"] = 1, ["VGG/conv 1"] = 8 }, 1), new(new() { ["g"] = 2 }, 1)];
        Assert.Equal([new("loss_g", 1.5), new("loss_VGG/conv 1", 8)], PythonStepLosses.Average(shards).ToList());
    }

    [Fact]
    public void Shards_are_weighted_by_their_counts()
    {
        ShardLosses[] shards =
        [
            new(new() { ["g"] = 1 }, 3),
            new(new() { ["g"] = 5 }, 1),
            new(new() { ["g"] = double.NaN }, 0),
        ];
        Assert.Equal(2, PythonStepLosses.Average(shards)["loss_g"]);
    }

    private static PythonStepSchedule Create(OptimizersSpec late, PythonStepDefinition? step = null)
    {
        var trial = new TrialSpec { Steps = Steps, Optimizers = { ["D"] = late } };
        return new(
            step ?? _step,
            new PythonStepSettings(trial, new(_step.ListStarts(), new TrialSpec())),
            Timeline.Empty
        );
    }
}
