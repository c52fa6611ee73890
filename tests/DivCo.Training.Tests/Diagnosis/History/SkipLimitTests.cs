using DivCo.Engine.Diagnosis;

namespace DivCo.Training.Tests.Diagnosis;

public sealed class SkipLimitTests
{
    [Theory]
    [InlineData(2)] // the bad row is in every second batch
    [InlineData(13)]
    public void One_bad_row_never_ends_a_trial(int stepsPerEpoch)
    {
        var random = new Random(stepsPerEpoch);
        var bad = Enumerable
            .Range(0, 1000)
            .Select(epoch => (epoch * stepsPerEpoch) + random.Next(stepsPerEpoch) + 1)
            .ToHashSet();
        var skips = SkipHistory.None;
        for (var step = 1; step <= 1000 * stepsPerEpoch; step++)
        {
            skips = skips.Add(step, "g", bad.Contains(step) ? UpdateOutcome.BadGradient : UpdateOutcome.Applied);
            Assert.Null(SkipLimit.FindExcess(skips, step > 4 ? step : null));
        }

        Assert.Equal(1000, skips.Total);
        Assert.InRange(skips.Recent.Count, 1, 200);
    }

    [Theory]
    [InlineData(30)]
    [InlineData(129)]
    public void A_streak_ends_a_trial_with_one_reason_however_late_it_is_noticed(int noticed)
    {
        Assert.Null(SkipLimit.FindExcess(Train(29, step => step > 20), steps: null));
        var excess = SkipLimit.FindExcess(Train(noticed, step => step is (> 20 and <= 30) or 129), steps: null);
        Assert.Equal(21, excess?.First.Step);
        Assert.Mentions(excess!.Reason, "g", "10 times", "21", "30");
    }

    [Fact]
    public void A_rare_update_has_a_streak_of_its_own()
    {
        var skips = SkipHistory.None;
        for (var step = 1; step <= 1000; step++)
        {
            skips = skips.Add(step, "d", UpdateOutcome.Applied);
            skips = step % 100 == 0 ? skips.Add(step, "r1", UpdateOutcome.BadGradient) : skips;
        }

        Assert.Equal(
            new SkippedUpdate(100, "r1", UpdateOutcome.BadGradient, 1),
            SkipLimit.FindExcess(skips, null)?.First
        );
    }

    [Fact]
    public void A_trial_that_skips_most_steps_ends_without_a_streak()
    {
        Assert.Null(SkipLimit.FindExcess(Train(1000, step => step % 3 != 0), steps: null));
        var excess = SkipLimit.FindExcess(Train(100, step => step % 5 != 0), steps: null);
        Assert.Mentions(excess!.Reason, "75", "1", "93");
    }

    [Theory]
    [InlineData(100, 4, false)]
    [InlineData(100, 5, true)]
    [InlineData(4, 2, false)]
    [InlineData(4, 3, true)]
    [InlineData(1, 1, true)]
    public void A_trial_fails_if_it_ends_with_too_many_skips(int steps, int last, bool fails)
    {
        var skips = Train(steps, step => step > steps - last);
        Assert.Null(SkipLimit.FindExcess(skips, steps: null));
        Assert.Equal(fails, SkipLimit.FindExcess(skips, steps) is not null);
    }

    private static SkipHistory Train(int steps, Func<int, bool> isBad) =>
        Enumerable
            .Range(1, steps)
            .Aggregate(SkipHistory.None, (skips, step) =>
                skips.Add(step, "g", isBad(step) ? UpdateOutcome.BadGradient : UpdateOutcome.Applied)
            );
}
