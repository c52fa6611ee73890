using DivCo.Training.Settings;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// The loss terms that make images of the same condition differ if their latents differ. The trial's config sets their names and weights. To add a
/// term, write a class derived from <see cref="DiversityTerm"/>, with an <see cref="ObjectiveAttribute"/>. Tasks need no change.
/// </summary>
internal sealed class DiversityTerms : IDisposable
{
    /// <exception cref="TrainingConfigException">The config names an unknown term.</exception>
    public DiversityTerms(TrainingConfig config)
    {
        var names = Declarations.Objectives.Select(objective => objective.Name).ToList();
        if (config.Terms.FirstOrDefault(term => !names.Contains(term.Name)) is { } unknown)
        {
            throw new TrainingConfigException(
                $"trial.objective: unknown objective \"{unknown.Name}\"; use one of {string.Join(", ", names)}, none."
            );
        }

        var weights = config.Terms.ToDictionary(term => term.Name, term => term.Weight);
        Contrast = weights.TryGetValue(ContrastiveLoss.Name, out var weight)
            ? new ContrastiveLoss(
                weight,
                config.Negatives,
                config.Tau,
                config.ContrastiveReduction,
                config.ContrastEvery
            )
            : null;
        SummedTerms =
        [
            .. from objective in Declarations.Objectives
            where objective.Name != ContrastiveLoss.Name && weights.ContainsKey(objective.Name)
            select (objective, (DiversityTerm)TrialSettings.Read(objective.Term, config.Spec), weights[objective.Name]),
        ];
        var needed = SummedTerms.Any(term => term.Objective.ComparesCodes) ? SecondCode.Compared : SecondCode.None;
        SecondCode = config.ExtraCode ? SecondCode.Judged : needed;
    }

    /// <summary>The contrastive term, the only one that compares feature vectors. Null if the trial doesn't use it.</summary>
    public ContrastiveLoss? Contrast { get; }

    /// <summary>The terms that are computed from sums over all samples, with their weights.</summary>
    public IReadOnlyList<(ObjectiveAttribute Objective, DiversityTerm Term, double Weight)> SummedTerms { get; }

    /// <summary>Samples have a second latent if <c>extra_code</c> is set, or if a term needs it.</summary>
    public SecondCode SecondCode { get; }

    /// <summary>True if a term needs a network that estimates latents from images.</summary>
    public bool EstimatesLatents => SummedTerms.Any(term => term.Objective.EstimatesLatents);

    /// <summary>Number of elements in the result of <see cref="Sums"/>.</summary>
    public int Length => SummedTerms.Sum(term => term.Term.Length);

    /// <summary>Returns the shard's sums for all of <see cref="SummedTerms"/>, concatenated in the order of the terms, float64.</summary>
    /// <returns>Null if there are no such terms.</returns>
    public Tensor? Sums(ShardSamples samples) =>
        SummedTerms.Count == 0
            ? null
            : cat([
                .. SummedTerms.Select(term =>
                    term.Objective.ComparesCodes && samples.Code is null
                        ? samples.Neighbour.new_zeros([term.Term.Length], float64)
                        : term.Term.Sums(samples)
                ),
            ]);

    /// <summary>Returns the loss terms with their weights.</summary>
    /// <param name="sums">
    /// The results of <see cref="Sums"/>, added over all shards. A task that translates images in both directions passes one tensor for each
    /// direction. The losses of both directions are added.
    /// </param>
    public IEnumerable<LossTerm> Losses(params Tensor[] sums)
    {
        var offset = 0;
        foreach (var (objective, term, weight) in SummedTerms)
        {
            yield return new LossTerm(
                objective.Metric,
                weight,
                sums.Select(one => term.Loss(one.narrow(0, offset, term.Length))).Aggregate(Layers.Add)
            );
            offset += term.Length;
        }
    }

    public void Dispose() => Contrast?.Dispose();
}

/// <summary>A loss term that is computed from sums over all samples of the batch. So its value doesn't depend on the number of shards.</summary>
internal abstract class DiversityTerm
{
    /// <summary>Number of elements in the result of <see cref="Sums"/>.</summary>
    public abstract int Length { get; }

    /// <summary>Returns the sums over the samples of a shard, float64, [<see cref="Length"/>].</summary>
    public abstract Tensor Sums(ShardSamples samples);

    /// <summary>Returns the value of the term, a float64 scalar.</summary>
    /// <param name="sums">The results of <see cref="Sums"/>, added over all shards.</param>
    public abstract Tensor Loss(Tensor sums);
}
