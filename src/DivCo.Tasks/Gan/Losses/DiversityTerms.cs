using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The loss terms that make images of the same condition differ if their latents differ. The trial's config sets their names and weights. To add a
/// term, write a class derived from <see cref="DiversityTerm"/>, and declare it in <see cref="Objectives"/>. Tasks need no change.
/// Terms with the weight 0 are left out, with the latents and images that only they need.
/// </summary>
internal sealed class DiversityTerms
{
    private static readonly Dictionary<Objective, DiversityTerm> _terms = new()
    {
        [Objectives.ModeSeeking] = new ModeSeekingTerm(),
        [Objectives.LatentRegression] = new LatentRegressionTerm(),
    };

    /// <exception cref="TrainingConfigException">The config names an unknown term.</exception>
    public DiversityTerms(TrainingConfig config)
    {
        var names = Objectives.All.Select(objective => objective.Name).ToList();
        if (config.Terms.FirstOrDefault(term => !names.Contains(term.Name)) is { } unknown)
        {
            throw new TrainingConfigException(
                $"trial.diversity_loss: unknown diversity loss \"{unknown.Name}\"; use one of {string.Join(", ", names)}, none."
            );
        }

        var weights = config.Terms.Where(term => term.Weight > 0).ToDictionary(term => term.Name, term => term.Weight);
        Contrast = weights.TryGetValue(Objectives.Contrastive.Name, out var weight)
            ? new ContrastiveTerm(
                weight,
                config.Negatives,
                config.Tau,
                config.ContrastiveReduction,
                config.ContrastEvery
            )
            : null;
        SummedTerms =
        [
            .. from objective in Objectives.All
            where objective.Name != Objectives.Contrastive.Name && weights.ContainsKey(objective.Name)
            select (objective, _terms[objective], weights[objective.Name]),
        ];
        var needed = SummedTerms.Any(term => term.Objective.ComparesCodes) ? SecondCode.Compared : SecondCode.None;
        SecondCode = config.ExtraCode ? SecondCode.Judged : needed;
        EstimatesLatents = Objectives.All.Any(objective =>
            objective.EstimatesLatents && config.Terms.Any(term => term.Name == objective.Name)
        );
    }

    /// <summary>The contrastive term, the only one that compares feature vectors. Null if the trial doesn't use it.</summary>
    public ContrastiveTerm? Contrast { get; }

    /// <summary>The terms that are computed from sums over all samples, with their weights.</summary>
    public IReadOnlyList<(Objective Objective, DiversityTerm Term, double Weight)> SummedTerms { get; }

    /// <summary>Samples have a second latent if <c>extra_code</c> is set, or if a term needs it.</summary>
    public SecondCode SecondCode { get; }

    /// <summary>
    /// True if the trial has a network that estimates latents from images. A term with the weight 0 counts, so that the tensors of a checkpoint
    /// don't depend on weights.
    /// </summary>
    public bool EstimatesLatents { get; }

    /// <summary>Returns the names of all sums that <see cref="Sums"/> can return.</summary>
    /// <param name="directions">2 if the task translates images in both directions.</param>
    public IEnumerable<string> ListSumNames(int directions = 1) =>
        from direction in Enumerable.Range(0, directions)
        from term in SummedTerms
        from name in term.Term.SumNames
        select Qualify(name, term.Objective, direction);

    /// <summary>Returns the shard's sums for all of <see cref="SummedTerms"/>.</summary>
    /// <param name="direction">1 for the second direction of a translation.</param>
    public IReadOnlyList<NamedSum> Sums(ShardSamples samples, int direction = 0) =>
        [
            .. from term in SummedTerms
            where !term.Objective.ComparesCodes || samples.Code is not null
            from sum in term.Term.Sums(samples)
            select sum with
            {
                Name = Qualify(sum.Name, term.Objective, direction),
            },
        ];

    /// <summary>Returns the loss terms with their weights. The losses of both directions are added.</summary>
    /// <param name="means">The means of <see cref="Sums"/> over all shards.</param>
    public IEnumerable<LossTerm> Losses(IReadOnlyDictionary<string, Tensor> means, int directions = 1)
    {
        foreach (var (objective, term, weight) in SummedTerms)
        {
            var losses =
                from direction in Enumerable.Range(0, directions)
                let own = term.SumNames.ToDictionary(name => name, name => means[Qualify(name, objective, direction)])
                select term.Loss(own);
            yield return new LossTerm(objective.Metric, weight, losses.Aggregate(add));
        }
    }

    private static string Qualify(string name, Objective objective, int direction) =>
        $"{objective.Name}/{direction}/{name}";
}

/// <summary>A loss term that is computed from sums over all samples of the batch. So its value doesn't depend on the number of shards.</summary>
internal abstract class DiversityTerm
{
    /// <summary>The names of the <see cref="Sums"/>.</summary>
    public abstract IReadOnlyList<string> SumNames { get; }

    /// <summary>Returns the sums over the samples of a shard.</summary>
    public abstract IReadOnlyList<NamedSum> Sums(ShardSamples samples);

    /// <summary>Returns the value of the term, a float64 scalar.</summary>
    /// <param name="means">The means of <see cref="Sums"/> over all shards, by name.</param>
    public abstract Tensor Loss(IReadOnlyDictionary<string, Tensor> means);
}
