using DivCo.Training.Children;
using DivCo.Training.Diagnosis;
using DivCo.Training.Python;

namespace DivCo.Training.Tests.Python;

public sealed class PythonStepLossesTests
{
    private static readonly PythonStepDefinition _loop = new(
        "run",
        ["G", "D"],
        Rows: null,
        new Dictionary<string, string>()
    );
    private static readonly OptimizerStep _applied = new(["D"], IsSkipped: false, HasOverflowed: false);
    private static readonly OptimizerStep _skipped = new(["G"], IsSkipped: true, HasOverflowed: false);

    [Fact]
    public void Neither_accumulation_nor_another_optimizer_ends_a_streak_of_skips()
    {
        OptimizerStep[][] round =
        [
            [],
            [_applied],
            [_skipped, _applied],
        ];
        var history = Train(Enumerable.Repeat(round, SkipLimit.LongestStreak).SelectMany(steps => steps));
        var first = SkipLimit.FindExcess(history.Skips, steps: null)?.First;
        Assert.Equal(new SkippedUpdate(3, "G", UpdateOutcome.BadGradient, 1), first);
    }

    [Fact]
    public void An_optimizer_counts_once_in_a_step_and_its_skip_leaves_no_loss()
    {
        var history = Train([
            [_applied],
            [_skipped, _skipped],
        ]);
        Assert.Equal(1, history.Skips.Total);
        Assert.Equal(1, history.Losses["run"]);
    }

    [Fact]
    public void A_scalers_overflow_is_no_skip() =>
        Assert.Equal(
            0,
            Train([
                [_skipped with { HasOverflowed = true }],
            ]).Skips.Total
        );

    [Fact]
    public void A_curve_keeps_its_name_and_is_the_mean_of_the_shards_that_have_it()
    {
        var record = ChildRecord.Join([Record(new() { ["g"] = 1, ["VGG/conv 1"] = 8 }), Record(new() { ["g"] = 2 })]);
        Assert.Equal([new("g", 1.5), new("VGG/conv 1", 8)], ListLosses(record).ToList());
    }

    private static ChildRecord Record(Dictionary<string, double> curves, params OptimizerStep[] calls) =>
        new(
            curves,
            Norms: new Dictionary<string, double>(),
            Rates: new Dictionary<string, double>(),
            LossScale: null,
            calls
        );

    private static IReadOnlyDictionary<string, double> ListLosses(ChildRecord record) =>
        PythonStepLosses.ListRecords(step: 1, _loop, record)[0].Losses;

    /// <summary>Returns the history of some steps. The loss of each is its number.</summary>
    private static TrainingHistory Train(IEnumerable<OptimizerStep[]> steps)
    {
        var history = TrainingHistory.Empty;
        foreach (var (index, calls) in steps.Index())
        {
            var record = Record(new() { ["run"] = index + 1 }, calls);
            history = history.Add(PythonStepLosses.ListRecords(index + 1, _loop, record));
        }

        return history;
    }
}
