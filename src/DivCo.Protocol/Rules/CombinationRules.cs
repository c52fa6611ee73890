using DivCo.Protocol.V1;

namespace DivCo.Protocol.Rules;

/// <summary>Checks rules that involve several fields, for all values that the search can draw.</summary>
internal static class CombinationRules
{
    private static readonly (string Path, string Objective)[] Weights =
    [
        ("lambda_contra", "divco"),
        ("lambda_ms", "mode_seeking"),
        ("lambda_z", "latent_regression"),
    ];

    /// <param name="spec">Output of <see cref="TrialDefaults.WithAllDefaults"/>.</param>
    /// <param name="representatives">Output of <see cref="TrialDefaults.Representatives"/>.</param>
    public static IEnumerable<Violation> Check(SweepSpec spec, IReadOnlyList<TrialSpec> representatives)
    {
        var space = new FieldValues(spec);
        return new[]
        {
            CheckDivisor(space, "shards.data", "batch_size"),
            CheckDivisor(space, "shards.negatives", "negatives"),
            CheckContrastEvery(space),
            CheckWorkers(spec, space, representatives),
            CheckDecayFrom(space),
            CheckGrid(spec),
            CheckKeptCheckpoints(spec, space),
        }
            .OfType<Violation>()
            .Concat(DatasetRules.Check(space))
            .Concat(PairedFields.Check(space, representatives))
            .Concat(UnpairedFields.Check(space, representatives))
            .Concat(EvaluationRules.Check(spec, space));
    }

    public static IEnumerable<Violation> Warn(SweepSpec spec)
    {
        var space = new FieldValues(spec);
        if (space.Integers("shards.negatives").Any(shards => shards > 1))
        {
            if (space.Texts("model.norm").Contains("batch"))
            {
                yield return new(
                    space.FieldOf("model.norm"),
                    "with shards.negatives above 1, norm: batch changes the objective, "
                        + "because each shard computes its own batch statistics; use norm: instance"
                );
            }
        }

        foreach (
            var weight in Weights.Where(weight =>
                spec.Parameters.ContainsKey("objective")
                && space.IsSet(weight.Path)
                && space.Texts("objective").Except([weight.Objective, "none"]).Any()
            )
        )
        {
            yield return new(
                space.FieldOf(weight.Path),
                "also applies to trials with another objective (except none); to use the term only with its own objective, leave this field out"
            );
        }

        var representatives = TrialDefaults.Representatives(spec);
        foreach (
            var field in TrialFields.All.Where(field =>
                spec.Parameters.ContainsKey(field.Path) && field.When is { } when && !representatives.All(when.Holds)
            )
        )
        {
            yield return new(
                $"parameters.{field.Path}",
                $"is only used {field.When!.Text}; other trials ignore it, and are trained only once, not once for each of its values"
            );
        }

        if (spec.Parameters.Count == 0 && spec.Limits.MaxTrials > 1)
        {
            yield return new(
                "limits.max_trials",
                $"nothing is searched, so all {spec.Limits.MaxTrials} trials would be the same, and only one is trained; leave this field out, or search seed"
            );
        }

        if (spec.Method == SweepSpecRules.GridMethod && spec.Limits.MaxTrials < GridSize.Compute(spec))
        {
            yield return new(
                "limits.max_trials",
                $"only the first {spec.Limits.MaxTrials} of {GridSize.Compute(spec)} combinations will be trained"
            );
        }
    }

    private static Violation? CheckDivisor(FieldValues space, string divisorPath, string dividendPath)
    {
        foreach (var divisor in space.Integers(divisorPath).Where(value => value is >= 1 and <= SweepLimits.MaxWorkers))
        {
            foreach (var dividend in space.Integers(dividendPath).Where(value => value >= 1))
            {
                if (dividend % divisor != 0)
                {
                    var divisors = Enumerable.Range(1, 64).Where(candidate => dividend % candidate == 0);
                    return new(
                        space.FieldOf(divisorPath),
                        $"{divisor} does not divide {dividendPath} {dividend}; "
                            + $"for {dividend} use one of {string.Join(", ", divisors)}"
                    );
                }
            }
        }

        return null;
    }

    /// <summary>
    /// Checks that each shard gets a query with negatives in every step. Otherwise shards that hold only negatives would have nothing to
    /// compute.
    /// </summary>
    private static Violation? CheckContrastEvery(FieldValues space)
    {
        if (!space.Integers("shards.negatives").Any(shards => shards > 1))
        {
            return null;
        }

        var every = space.Integers("contrast_every").DefaultIfEmpty(1).Max();
        var conditions =
            space.Integers("batch_size").DefaultIfEmpty(1).Min()
            / Math.Max(1, space.Integers("shards.data").DefaultIfEmpty(1).Max());
        return every <= conditions
            ? null
            : new(
                space.FieldOf("contrast_every"),
                $"{every} is more than the {conditions} conditions of a shard; with shards.negatives above 1, "
                    + $"use at most {Math.Max(1, conditions)}, or shards.negatives: 1"
            );
    }

    /// <summary>Checks that there are enough shards for all workers.</summary>
    private static Violation? CheckWorkers(SweepSpec spec, FieldValues space, IReadOnlyList<TrialSpec> representatives)
    {
        var data = space.Integers("shards.data").Where(value => value >= 1).DefaultIfEmpty(1).Min();
        var negatives = space.Integers("shards.negatives").Where(value => value >= 1).DefaultIfEmpty(1).Min();
        negatives = representatives.All(representative =>
            TrialFields.Get("shards.negatives").HasMeaningIn(representative)
        )
            ? negatives
            : 1;
        var shards = data * negatives;
        var elastic = spec.Resources.Elastic is { } range && range.Max > spec.Resources.Workers;
        var (field, workers) = elastic
            ? ("resources.elastic.max", spec.Resources.Elastic.Max)
            : ("resources.workers", spec.Resources.Workers);
        return workers <= shards
            ? null
            : new(
                field,
                $"{workers} workers share only {CountText.Format(shards, "shard")} (shards.data {data} x shards.negatives {negatives}); "
                    + $"use at most {CountText.Format(shards, "worker")}, or more shards.data"
            );
    }

    private static Violation? CheckDecayFrom(FieldValues space)
    {
        var (from, steps) = (
            space.Integers("optimizer.decay_from").DefaultIfEmpty(-1).Max(),
            space.Integers("steps").DefaultIfEmpty(long.MaxValue).Min()
        );
        return from < steps
            ? null
            : new(
                space.FieldOf("optimizer.decay_from"),
                $"{from} is not below steps {steps}, so the learning rate would stay constant; "
                    + "lower it, or use optimizer.schedule: constant"
            );
    }

    /// <summary>
    /// Checks that the sweep doesn't keep too many checkpoints. The sweep's stored record lists all of them. With too many, it would become too large
    /// to save halfway through the sweep.
    /// </summary>
    private static Violation? CheckKeptCheckpoints(SweepSpec spec, FieldValues space)
    {
        var made =
            space.Integers("steps").DefaultIfEmpty(1).Max()
                / Math.Max(1, space.Integers("checkpoint.every").DefaultIfEmpty(1).Min())
            + 1;
        var kept = Math.Min(
            made,
            space.Integers("checkpoint.keep_last").DefaultIfEmpty(1).Max()
                + space.Integers("checkpoint.keep_best").DefaultIfEmpty(0).Max()
        );
        return kept * spec.Limits.MaxTrials <= SweepLimits.MaxCheckpoints
            ? null
            : new(
                space.FieldOf("checkpoint.keep_last"),
                $"{spec.Limits.MaxTrials} trials would keep {kept} checkpoints each, but the limit is {SweepLimits.MaxCheckpoints} in total; keep at most {Math.Max(1, SweepLimits.MaxCheckpoints / spec.Limits.MaxTrials)} per trial, or search fewer trials"
            );
    }

    private static Violation? CheckGrid(SweepSpec spec) =>
        spec.Method == SweepSpecRules.GridMethod && spec.Parameters.Count == 0
            ? new(
                "parameters",
                $"a grid needs at least one parameter with values: [...]; add one, or use method: {SweepSpecRules.RandomMethod}"
            )
            : null;
}
