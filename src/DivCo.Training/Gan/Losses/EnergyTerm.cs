using DivCo.Losses;
using DivCo.Training.Settings;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>The <see cref="Energy"/> score of the discriminator's features, as a term of the built-in task for pairs.</summary>
[Objective(
    Name,
    Weight = "lambda_energy",
    WeightHelp = "Weight of the energy score of two samples in the discriminator's features. Above 0, it also turns the L1 term into such a score.",
    Default = 3,
    Metric = "loss_energy",
    MetricHelp = "energy score of features: lowest if the samples of an input vary as its targets do",
    ComparesCodes = true,
    ComparesTargets = true,
    Order = 4
)]
internal sealed class EnergyTerm : DiversityTerm
{
    /// <summary>Name of the term in a trial's objective.</summary>
    public const string Name = "energy";

    private const string Score = nameof(Score);

    public override IReadOnlyList<string> SumNames => [Score];

    /// <summary>Returns the sum that replaces the L1 term, which would pull all samples of an input to one image.</summary>
    public static NamedSum SumPixels(string name, ShardSamples samples, Tensor targets)
    {
        var scores = Energy.ComparePixels(
            samples.Code!(0).Images.to(float64),
            samples.Code(1).Images.to(float64),
            targets.to(float64)
        );
        return new(name, scores.sum(), scores.NumberOfElements);
    }

    public override IReadOnlyList<NamedSum> Sums(ShardSamples samples)
    {
        var scores = Energy.CompareFeatures(samples.Features!(0), samples.Features(1), samples.TargetFeatures!());
        return [new(Score, scores.to(float64).sum(), scores.NumberOfElements)];
    }

    public override Tensor Loss(IReadOnlyDictionary<string, Tensor> means) => means[Score];
}
