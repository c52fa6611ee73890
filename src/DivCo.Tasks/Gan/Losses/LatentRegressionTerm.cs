using DivCo.Losses;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary><see cref="LatentRegression"/> as a term of the built-in tasks.</summary>
internal sealed class LatentRegressionTerm : DiversityTerm
{
    private const string Error = nameof(Error);

    public override IReadOnlyList<string> SumNames => [Error];

    public override IReadOnlyList<NamedSum> Sums(ShardSamples samples)
    {
        var (found, drawn) = samples.Latents();
        var errors = LatentRegression.Compute(found.to(float64), drawn.to(float64));
        return [new(Error, errors.sum(), errors.NumberOfElements)];
    }

    public override Tensor Loss(IReadOnlyDictionary<string, Tensor> means) => means[Error];
}
