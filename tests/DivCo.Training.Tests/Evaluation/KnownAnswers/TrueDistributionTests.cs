using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Tasks.Evaluation;
using MathNet.Numerics.Distributions;
using MathNet.Numerics.Statistics;
using Values = System.Collections.Generic.IReadOnlyDictionary<string, double>;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>No generator may beat one that draws exactly as the data do.</summary>
public sealed class TrueDistributionTests
{
    private const string Truth = "the truth";
    private const string Collapsed = "collapsed";
    private const string OneAnswer = "one answer";
    private const string Narrow = "half the variety";
    private const string Ignoring = "ignores its condition";

    [Fact]
    [Trait("speed", "slow")]
    public void For_pairs_the_truth_wins_and_has_a_spread_ratio_of_1()
    {
        var found = JudgeAll(Photos.Pairs);
        Assert.All(found.Keys.Except([Truth]), name => AssertBeats(found[Truth], found[name]));
        AssertBeats(found[OneAnswer], found[Ignoring]);
        Assert.InRange(found[Truth][MetricNames.SpreadRatio], 0.93, 1.07);
        Assert.InRange(found[Narrow][MetricNames.SpreadRatio], 0.6, 0.85);
        Assert.Equal(0, found[Collapsed][MetricNames.SpreadRatio], tolerance: 1e-4);
    }

    [Theory]
    [Trait("speed", "slow")]
    [InlineData(Photos.Classes)]
    [InlineData(Photos.Domains)]
    public void Without_targets_nothing_beats_the_truth_and_ignoring_the_latent_loses(string task)
    {
        var found = JudgeAll(task);
        var truth = Read(found[Truth]);
        Assert.All(found.Keys, name => Assert.InRange(Read(found[name]).Value, truth.Value - truth.Error, 100));
        Assert.InRange(Read(found[OneAnswer]).Value, truth.Value + truth.Error, 100);
        Assert.DoesNotContain(MetricNames.SpreadRatio, found[Truth].Keys);
    }

    [Fact]
    [Trait("speed", "slow")]
    public void With_one_right_answer_the_more_accurate_generator_wins()
    {
        var garments = new PaintedGarments(Photos.Pairs, variety: 0);
        var judge = CreateJudge(garments);
        var exact = judge.Judge(garments.CreateGenerator(0)).Metrics;
        var close = judge.Judge(IgnoreLatent(garments.CreateGenerator(0.05f))).Metrics;
        Assert.Equal(0, Read(exact).Value, tolerance: 1e-4);
        AssertBeats(exact, close);
        AssertBeats(close, judge.Judge(garments.CreateGenerator(0.3f)).Metrics);
        AssertBeats(close, judge.Judge(AddNoise(garments.CreateGenerator(0))).Metrics);
    }

    [Fact]
    [Trait("speed", "long")]
    public void The_error_for_pairs_is_the_deviation_with_other_latents()
    {
        var garments = new PaintedGarments(Photos.Pairs);
        var judge = CreateJudge(garments);
        var truth = garments.CreateGenerator(1);
        var estimates = Enumerable.Range(0, 30).Select(Draw).ToList();
        var ratio = estimates.Average(one => one.Error) / estimates.Select(one => one.Value).StandardDeviation();
        TestContext.Current.TestOutputHelper?.WriteLine($"error / deviation: {ratio:0.00}");
        Assert.InRange(ratio, 0.7, 1.6);

        Estimate Draw(int draw) =>
            Read(judge.Judge((condition, number, chw) => truth(condition, (4 * draw) + number, chw)).Metrics);
    }

    private static Dictionary<string, Values> JudgeAll(string task)
    {
        var garments = new PaintedGarments(task);
        Dictionary<string, StandIn> generators = new()
        {
            [Truth] = garments.CreateGenerator(1),
            [Collapsed] = IgnoreLatent(garments.CreateGenerator(0)),
            [OneAnswer] = IgnoreLatent(garments.CreateGenerator(1)),
            [Narrow] = garments.CreateGenerator(0.5f),
            ["twice the variety"] = garments.CreateGenerator(2),
            ["the truth with pixel noise"] = AddNoise(garments.CreateGenerator(1)),
            ["collapsed with pixel noise"] = AddNoise(IgnoreLatent(garments.CreateGenerator(0))),
            [Ignoring] = garments.IgnoreCondition,
        };
        var judge = CreateJudge(garments);
        var found = generators.ToDictionary(one => one.Key, one => judge.Judge(one.Value).Metrics);
        foreach (var (name, metrics) in found)
        {
            var values = string.Join(", ", metrics.Select(metric => $"{metric.Key} {metric.Value:0.000}"));
            TestContext.Current.TestOutputHelper?.WriteLine($"{task}, {name}: {values}");
        }

        return found;
    }

    private static ImitationJudge CreateJudge(PaintedGarments garments) =>
        new(garments.Data, heldOut: null, TestContext.Current.CancellationToken);

    private static StandIn IgnoreLatent(StandIn generator) => (condition, _, chw) => generator(condition, 0, chw);

    private static StandIn AddNoise(StandIn generator)
    {
        var noise = new Normal(0, 0.05, new Random(1));
        return (condition, number, chw) =>
        {
            generator(condition, number, chw);
            foreach (ref var value in chw)
            {
                value += (float)noise.Sample();
            }
        };
    }

    private static Estimate Read(Values metrics) => Estimate.Read(metrics, MetricNames.ImageDistance);

    private static void AssertBeats(Values winner, Values loser)
    {
        var lower = Read(winner);
        var higher = Read(loser);
        Assert.True(lower.Value < higher.Value && !lower.IsTiedWith(higher), $"{lower} doesn't beat {higher}");
    }
}
