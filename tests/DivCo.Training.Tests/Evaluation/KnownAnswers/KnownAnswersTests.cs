using System.Globalization;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Evaluation.Metrics;
using DivCo.Training.Export;
using DivCo.Training.Tests.Checkpoints;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Tests.Tasks.Unpaired;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>
/// Tests of the evaluation metrics with fake generators of known quality. Each metric must rank these generators and real images in
/// the order that its definition implies. The section "What a metric can't see" in docs/sweeps.md lists the exceptions.
/// </summary>
public sealed class KnownAnswersTests : IDisposable
{
    private static readonly string[] _higherIsBetter =
    [
        StepMetrics.Diversity,
        StepMetrics.SampleVariance,
        EvaluationMetrics.Precision,
        EvaluationMetrics.Recall,
        EvaluationMetrics.Density,
        EvaluationMetrics.Coverage,
        EvaluationMetrics.Perceptual,
        EvaluationMetrics.Modes,
        EvaluationMetrics.ModeHits,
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
                [StepMetrics.EnergyDistance] = "Real Good, Collapsed, Noise",
                [StepMetrics.Diversity] = "Noise, Real Good, Collapsed",
                [StepMetrics.SampleVariance] = "Noise, Real Good, Collapsed",
                [EvaluationMetrics.Frechet] = "Real Good, Collapsed, Noise",
                [EvaluationMetrics.Kernel] = "Real Good, Collapsed, Noise",
                [EvaluationMetrics.Precision] = "Collapsed, Real Good, Noise",
                [EvaluationMetrics.Recall] = "Real Good, Collapsed Noise",
                [EvaluationMetrics.Density] = "Collapsed, Real Good, Noise",
                [EvaluationMetrics.Coverage] = "Real Good, Collapsed, Noise",
                [EvaluationMetrics.Perceptual] = "Noise, Real Good, Collapsed",
                [EvaluationMetrics.DifferentBins] = "Real Good, Collapsed Noise",
                [EvaluationMetrics.Divergence] = "Real Good, Collapsed Noise",
                [EvaluationMetrics.Modes] = "Real Good, Collapsed, Noise",
                [EvaluationMetrics.ModeHits] = "Real Good Collapsed, Noise",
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
                [StepMetrics.EnergyDistance] = "Real Good, Collapsed, Identity, Noise",
                [StepMetrics.Diversity] = "Noise, Real Good, Collapsed Identity",
                [StepMetrics.SampleVariance] = "Noise, Real Good, Collapsed Identity",
                [EvaluationMetrics.Frechet] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Kernel] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Precision] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Recall] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Density] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Coverage] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Perceptual] = "Noise, Real Good, Collapsed Identity",
                [EvaluationMetrics.DifferentBins] = "Real Good Collapsed, Identity Noise",
                [EvaluationMetrics.Divergence] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.Modes] = "Real Good, Collapsed, Identity Noise",
                [EvaluationMetrics.ModeHits] = "Real Good Collapsed, Identity Noise",
                [EvaluationMetrics.TargetError] = "Real Good Collapsed, Identity, Noise",
                [EvaluationMetrics.NearestError] = "Real Good, Collapsed Identity, Noise",
            }
        );

    /// <summary>Each direction of translation counts equally, even if the domains differ in size.</summary>
    [Theory]
    [InlineData(200, 200)]
    [InlineData(320, 80)]
    [Trait("speed", "long")]
    public void Domains(int countA, int countB) =>
        Check(
            UnpairedTrials.Config(),
            new ModeDomains(Split.Train, countA, countB),
            new ModeDomains(Split.Test, countA, countB),
            new()
            {
                [StepMetrics.EnergyDistance] = "Real Good, Collapsed, Identity Noise",
                [StepMetrics.Diversity] = "Noise, Real Good, Collapsed Identity",
                [StepMetrics.SampleVariance] = "Noise, Real Good, Collapsed Identity",
                [EvaluationMetrics.Frechet] = "Real Good, Identity, Collapsed, Noise",
                [EvaluationMetrics.Kernel] = "Real Good, Identity, Collapsed, Noise",
                [EvaluationMetrics.Precision] = "Real Good Collapsed, Identity Noise",
                // Recall isn't checked for real images here. There are only a few different
                // correct images, so other real images may lie outside their neighbourhoods.
                [EvaluationMetrics.Recall] = "Good, Collapsed Identity Noise",
                [EvaluationMetrics.Density] = "Real Good Collapsed, Identity Noise",
                [EvaluationMetrics.Coverage] = "Real Good, Collapsed, Identity Noise",
                [EvaluationMetrics.Perceptual] = "Noise, Real Good, Collapsed Identity",
                [EvaluationMetrics.DifferentBins] = "Real Good, Identity, Collapsed Noise",
                [EvaluationMetrics.Divergence] = "Real Good, Identity, Collapsed Noise",
            }
        );

    /// <summary>Evaluates the imitations, and checks that each metric ranks them in the expected order.</summary>
    /// <param name="orders">For each metric, the imitations from best to worst. If
    /// there's a comma between two imitations, they must differ clearly.</param>
    private void Check(TrainingConfig config, Dataset training, Dataset test, Dictionary<string, string> orders)
    {
        var settings = new EvaluationSettings
        {
            Samples = 400,
            Bins = 20,
            Seed = 3,
            ClassifierSamples = 2560,
        };
        using var evaluator = new Evaluator(
            settings,
            training,
            test,
            _nets,
            ComputeDevice.Cpu,
            new BatchRunner(1, TestContext.Current.CancellationToken)
        );
        using var replica = new TrainingReplica(config, training, ComputeDevice.Cpu);
        using var state = new StateCopy(replica.State);
        state.CopyFrom(replica.State);
        using var model = new TrainedModel(
            config,
            test,
            state.ToSnapshot(),
            "/results/step-000000-e1",
            ComputeDevice.Cpu
        );
        var conditions = replica.State.Task.PictureConditions;
        var figures = Groups(orders.Values.First()).SelectMany(group => group).ToDictionary(one => one, Judge);
        Assert.Equal(figures[Imitation.Good].Keys.Order().Except([EvaluationMetrics.KernelError]), orders.Keys.Order());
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
            var samples = new float[conditions.Count * FixedSamples.PerCondition * training.ImageLength];
            var copy = Imitations.For(imitation, training, training);
            for (var i = 0; i < conditions.Count * FixedSamples.PerCondition; i++)
            {
                copy(
                    conditions[i / FixedSamples.PerCondition],
                    i % FixedSamples.PerCondition,
                    samples.AsSpan(i * training.ImageLength, training.ImageLength)
                );
            }

            return new Dictionary<string, double>(judged.Metrics)
            {
                [StepMetrics.EnergyDistance] = EnergyDistance.For(training, conditions).Compute(samples),
                [StepMetrics.Diversity] = Diversity.Compute(samples, conditions.Count, FixedSamples.PerCondition),
                [StepMetrics.SampleVariance] = SampleVariance.Minimum(
                    samples,
                    conditions.Count,
                    FixedSamples.PerCondition
                ),
            };
        }

        static Imitation[][] Groups(string order) =>
            [.. order.Split(", ").Select(group => Array.ConvertAll(group.Split(' '), Enum.Parse<Imitation>))];

        // Worse by at least 5 %.
        bool IsClearlyWorse(string figure, Imitation better, Imitation worse)
        {
            var (good, bad) = (figures[better][figure], figures[worse][figure]);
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
