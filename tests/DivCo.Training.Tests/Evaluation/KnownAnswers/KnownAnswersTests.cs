using System.Globalization;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Evaluation.Metrics;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>
/// Tests of the evaluation metrics with fake generators of known quality. Each metric must rank these generators and real images in
/// the order that its definition implies. The section "What a metric can't see" in docs/metrics.md lists the exceptions.
/// </summary>
public sealed class KnownAnswersTests : IDisposable
{
    private static readonly string[] _higherIsBetter =
    [
        MetricNames.Diversity,
        MetricNames.SampleVariance,
        MetricNames.Precision,
        MetricNames.Recall,
        MetricNames.Density,
        MetricNames.Coverage,
        MetricNames.Perceptual,
        MetricNames.ModeCoverage,
        MetricNames.ModeHits,
    ];

    private readonly TemporaryFolder _nets = new();

    public void Dispose() => _nets.Dispose();

    [Fact]
    [Trait("speed", "slow")]
    public void Classes() =>
        Check(
            TestTrials.Config(),
            TestTrials.Modes,
            Modes.Create(32, 1, Split.Test),
            new()
            {
                [MetricNames.ImageDistance] = "Real Good, Collapsed, Noise",
                [MetricNames.Diversity] = "Noise, Real Good, Collapsed",
                [MetricNames.SampleVariance] = "Noise, Real Good, Collapsed",
                [MetricNames.Frechet] = "Real Good, Collapsed, Noise",
                [MetricNames.Kernel] = "Real Good, Collapsed, Noise",
                // Real images of a mode differ only by faint noise, so slightly darker ones already lie outside their neighbourhoods.
                [MetricNames.Precision] = "Real Collapsed, Good Noise",
                [MetricNames.Recall] = "Real Good, Collapsed Noise",
                [MetricNames.Density] = "Real Collapsed, Good Noise",
                [MetricNames.Coverage] = "Real, Good Collapsed, Noise",
                [MetricNames.Perceptual] = "Real Good, Noise, Collapsed",
                [MetricNames.DifferentBins] = "Real Good, Collapsed Noise",
                [MetricNames.Divergence] = "Real Good, Collapsed Noise",
                [MetricNames.ModeCoverage] = "Real Good, Collapsed, Noise",
                [MetricNames.ModeHits] = "Real Good Collapsed, Noise",
            }
        );

    [Fact]
    [Trait("speed", "long")]
    public void Pairs() =>
        Check(
            PairedTrials.Config(),
            Fills.Create(32, 1, Split.Train),
            Fills.Create(32, 1, Split.Test),
            new()
            {
                [MetricNames.ImageDistance] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Diversity] = "Noise, Real Good, Collapsed Identity",
                [MetricNames.SampleVariance] = "Noise, Real Good, Collapsed Identity",
                [MetricNames.Frechet] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Kernel] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Precision] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Recall] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Density] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Coverage] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.Perceptual] = "Real Good, Noise, Collapsed Identity",
                [MetricNames.DifferentBins] = "Real Good Collapsed, Identity Noise",
                [MetricNames.Divergence] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.ModeCoverage] = "Real Good, Collapsed, Identity Noise",
                [MetricNames.ModeHits] = "Real Good Collapsed, Identity Noise",
                [MetricNames.TargetError] = "Real Good Collapsed, Identity, Noise",
                [MetricNames.NearestError] = "Real Good, Collapsed Identity, Noise",
            }
        );

    /// <summary>Each direction of translation counts equally, even if the domains differ in size.</summary>
    [Fact]
    [Trait("speed", "long")]
    public void Domains() =>
        Check(
            UnpairedTrials.Config(),
            new ModeDomains(Split.Train, countA: 320, countB: 80),
            new ModeDomains(Split.Test, countA: 320, countB: 80),
            new()
            {
                [MetricNames.ImageDistance] = "Real Good, Identity Collapsed, Noise",
                [MetricNames.Diversity] = "Noise, Real Good, Collapsed Identity",
                [MetricNames.SampleVariance] = "Noise, Real Good, Collapsed Identity",
                [MetricNames.Frechet] = "Real Good, Identity Collapsed, Noise",
                [MetricNames.Kernel] = "Real Good, Identity Collapsed, Noise",
                [MetricNames.Precision] = "Real Good Collapsed, Identity Noise",
                // Recall isn't checked here. There are only a few different correct images, so other real images lie outside their neighbourhoods.
                [MetricNames.Recall] = "Real",
                [MetricNames.Density] = "Real Good Collapsed, Identity Noise",
                [MetricNames.Coverage] = "Real Good, Collapsed, Identity Noise",
                [MetricNames.Perceptual] = "Noise, Real Good, Collapsed Identity",
                [MetricNames.DifferentBins] = "Real Good, Identity, Collapsed Noise",
                [MetricNames.Divergence] = "Real Good, Identity, Collapsed Noise",
            }
        );

    [Fact]
    public void Each_direction_has_its_own_metrics_beside_their_means_also_against_the_training_images()
    {
        var training = new ModeDomains(Split.Train, 40, 48);
        var test = new ModeDomains(Split.Test, 16, 16);
        var settings = new EvaluationSettings
        {
            Samples = 100,
            Metrics = [MetricNames.Frechet],
            Against = Split.Train,
        };
        using var evaluator = new BuiltInEvaluator(
            settings,
            training,
            test,
            _nets,
            ComputeDevice.Cpu,
            BatchRunner.Inline
        );
        using var model = CreateModel(UnpairedTrials.Config(), training, test);

        // Only the translations of A are right.
        var right = Imitations.For(Imitation.Real, training, test);
        var noise = Imitations.For(Imitation.Noise, training, test);
        var result = evaluator.EvaluateImitation(model, (condition, number, chw) =>
            (condition < test.CountA ? right : noise)(condition, number, chw)
        );
        Assert.Equal([null, "AtoB", "BtoA"], result.Sets.Select(set => set.Direction));
        var toB = result.Sets[1].Metrics[MetricNames.Frechet];
        var toA = result.Sets[2].Metrics[MetricNames.Frechet];
        Assert.InRange(toB, 0, toA / 10);
        Assert.Equal((toB + toA) / 2, result.Metrics[MetricNames.Frechet]);
        Assert.Mentions(result.Sets[1].Against, "48");
        Assert.Mentions(result.Sets[2].Against, "40");
    }

    private static TrainedModel CreateModel(TrainingConfig config, Dataset training, Dataset test)
    {
        using var replica = new BuiltInReplica(config, training, ComputeDevice.Cpu);
        var state = new StateCopy(replica.EnsureState());
        state.CopyFrom(replica.EnsureState());
        return new TrainedModel(config, test, state.ToSnapshot(), "/results/step-000000-e1", ComputeDevice.Cpu);
    }

    /// <summary>Evaluates the imitations, and checks that each metric ranks them in the expected order.</summary>
    /// <param name="orders">For each metric, the imitations from best to worst. If
    /// there's a comma between two imitations, they must differ clearly.</param>
    private void Check(TrainingConfig config, Dataset training, Dataset test, Dictionary<string, string> orders)
    {
        var settings = new EvaluationSettings { Samples = 400, Seed = 3 };
        using var evaluator = new BuiltInEvaluator(
            settings,
            training,
            test,
            _nets,
            ComputeDevice.Cpu,
            new BatchRunner(1, TestContext.Current.CancellationToken)
        );
        using var replica = new BuiltInReplica(config, training, ComputeDevice.Cpu);
        using var model = CreateModel(config, training, test);

        // The inputs that pictures show would all have their shape in the same position.
        var conditions = training is ImageDomains { CountA: var countA }
            ? [.. Enumerable.Range(0, 5), .. Enumerable.Range(countA, 5)]
            : replica.EnsureState().Task.PictureConditions;
        var judge = new ImitationJudge(training, test, TestContext.Current.CancellationToken);
        var figures = Groups(orders.Values.First()).SelectMany(group => group).ToDictionary(one => one, Judge);
        Assert.Equal(
            figures[Imitation.Good].Keys.Order().Where(name => !MetricNames.IsError(name)),
            orders.Keys.Order()
        );
        TestContext.Current.TestOutputHelper?.WriteLine(Table());
        var wrong =
            from order in orders
            let groups = Groups(order.Value)
            from pair in groups.Zip(groups.Skip(1))
            from better in pair.First
            from worse in pair.Second
            where !IsClearlyWorse(order.Key, better, worse)
            select $"{order.Key}: {worse} is not clearly worse than {better}";
        Assert.Empty(wrong);

        Dictionary<string, double> Judge(Imitation imitation)
        {
            var judged = evaluator.EvaluateImitation(model, Imitations.For(imitation, training, test));
            var samples = new float[conditions.Count * SamplePicture.MostDraws * training.ImageLength];
            var copy = Imitations.For(imitation, training, training);
            for (var i = 0; i < conditions.Count * SamplePicture.MostDraws; i++)
            {
                copy(
                    conditions[i / SamplePicture.MostDraws],
                    i % SamplePicture.MostDraws,
                    samples.AsSpan(i * training.ImageLength, training.ImageLength)
                );
            }

            return new Dictionary<string, double>(judged.Metrics)
            {
                [MetricNames.ImageDistance] = judge.Judge(Imitations.For(imitation, training, test)).Metrics[
                    MetricNames.ImageDistance
                ],
                [MetricNames.Diversity] = Diversity.Compute(samples, conditions.Count, SamplePicture.MostDraws),
                [MetricNames.SampleVariance] = Diversity.LeastVariance(
                    samples,
                    conditions.Count,
                    SamplePicture.MostDraws
                ),
            };
        }

        static Imitation[][] Groups(string order) =>
            [.. order.Split(", ").Select(group => Array.ConvertAll(group.Split(' '), Enum.Parse<Imitation>))];

        // Worse by at least 5 %.
        bool IsClearlyWorse(string figure, Imitation better, Imitation worse)
        {
            var good = figures[better][figure];
            var bad = figures[worse][figure];
            return _higherIsBetter.Contains(figure) ? bad < 0.95 * good : bad > good + (0.05 * Math.Abs(good));
        }

        string Table() =>
            string.Join(
                '\n',
                figures[Imitation.Good]
                    .Keys.Order()
                    .Select(figure =>
                        $"{figure, -24}{string.Concat(figures.Values.Select(values => values[figure].ToString("0.0000", CultureInfo.InvariantCulture).PadLeft(11)))}"
                    )
                    .Prepend($"{"", -24}{string.Concat(figures.Keys.Select(imitation => $"{imitation}".PadLeft(11)))}")
            );
    }
}
