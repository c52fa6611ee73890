using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks rules that involve several fields, for all values that the search can draw.</summary>
internal static class CombinationRules
{
    private const int MaxShardFeatures = 1 << 28;

    /// <summary>A positive's squared distance from its query is R² / 6 of a negative's. Up to this radius, that's below 1 %.</summary>
    private const double IdleRadius = 0.2;

    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space) =>
        new[]
        {
            CheckBatchParts(spec, space),
            CheckDivisor(space, "shards.negatives", "negatives"),
            CheckShardSize(space),
            CheckWorkers(spec, space),
            CheckGrid(spec),
            CheckKeptCheckpoints(spec, space),
        }
            .OfType<Violation>()
            .Concat(EvaluationRules.Check(spec, space));

    public static IEnumerable<Violation> Warn(SweepSpec spec)
    {
        var space = new FieldValues(spec);
        foreach (
            var objective in Objectives.All.Where(objective =>
                spec.Parameters.ContainsKey("diversity_loss")
                && space.IsSet(objective.Weight)
                && space.Texts("diversity_loss").Except([objective.Name, "none"]).Any()
            )
        )
        {
            yield return new(
                space.FieldOf(objective.Weight),
                "also applies to trials with another diversity_loss (except none); to use this loss only in the trials that choose it, leave this field out"
            );
        }

        foreach (
            var field in TrialFields.All.Where(field =>
                spec.Parameters.ContainsKey(field.Path)
                && !field.IsReplacedIn(space.Corners[0])
                && !space.Corners.All(field.HasMeaningIn)
            )
        )
        {
            yield return new(
                $"parameters.{field.Path}",
                $"is only used {field.When!.Text}; other trials ignore it, and are trained only once, not once for each of its values"
            );
        }

        foreach (var (path, parameter) in spec.Parameters.Where(one => one.Key == "radius"))
        {
            var radii = parameter.Values.Select(value => value.NumberValue).ToList();
            var largest = radii.DefaultIfEmpty(parameter.Max).Max();
            if (radii.Count != 1 && largest <= IdleRadius)
            {
                yield return new(
                    $"parameters.{path}",
                    $"ends at {largest}, but up to {IdleRadius} a positive is nearly its query, so the trials would differ only by chance; "
                        + "search from 0.1 to 2, or don't search it"
                );
            }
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

    private static Violation? CheckBatchParts(SweepSpec spec, FieldValues space)
    {
        // Each such trial gets a default that fits its own shards.
        var hasOwnDefaults = spec.Trial.Task == TaskKinds.Tensors && !space.IsSet("batch_size");
        return hasOwnDefaults ? null : CheckDivisor(space, "shards.data", "batch_size");
    }

    private static Violation? CheckDivisor(FieldValues space, string divisorPath, string dividendPath) =>
        (
            from trial in space.Corners.DistinctBy(trial =>
                (ParameterPath.Get(trial, divisorPath), ParameterPath.Get(trial, dividendPath))
            )
            from divisor in space.Integers(divisorPath, trial)
            where divisor is >= 1 and <= SweepLimits.MaxWorkers
            from dividend in space.Integers(dividendPath, trial)
            where dividend >= 1 && dividend % divisor != 0
            let divisors = Enumerable.Range(1, 64).Where(candidate => dividend % candidate == 0)
            select new Violation(
                space.FieldOf(divisorPath),
                $"{divisor} does not divide {dividendPath} {dividend}; "
                    + $"for {dividend} use one of {string.Join(", ", divisors)}"
            )
        ).FirstOrDefault();

    /// <summary>Checks that the images of a shard fit into one array, and its latents and features into one exchange between workers.</summary>
    private static Violation? CheckShardSize(FieldValues space) =>
        (
            from trial in space.Corners
            let conditions = (long)trial.BatchSize / Math.Max(1, trial.Shards.Data)
            let contrasted = trial.HasNegatives ? ((conditions - 1) / Math.Max(1, trial.ContrastEvery)) + 1 : 0
            let images = (2 * conditions) + (contrasted * (1 + (trial.Negatives / Math.Max(1, trial.Shards.Negatives))))
            let model = trial.Model
            let values = (long)Math.Max(model.Channels, model.InputChannels) * ImageSize.Of(model.ImageSize).Pixels
            let most = Math.Min(
                int.MaxValue / Math.Max(1, values),
                MaxShardFeatures / Math.Max(1, Math.Max(model.LatentDim, model.FeatureDim))
            )
            where images > most && !TrialRules.Check(new SweepSpec { Trial = trial }).Any()
            select new Violation(
                space.FieldOf("shards.data"),
                $"with {trial.Shards.Data}, a shard has {images} images, but at most {most} are possible with these sizes of images, latents and features; "
                    + "use more shards, a lower batch_size or fewer negatives"
            )
        ).FirstOrDefault();

    /// <summary>Checks that there are enough shards for all workers.</summary>
    private static Violation? CheckWorkers(SweepSpec spec, FieldValues space)
    {
        long data = space.Corners.Min(trial => Math.Max(1, trial.Shards.Data));
        var negatives = space.Corners.Min(trial => Math.Max(1, trial.Shards.Negatives));
        var shards = data * negatives;
        var workers = WorkerCount.FindAsked(spec.Resources);
        if (workers <= shards)
        {
            return null;
        }

        var least = ((Math.Min(workers, SweepLimits.MaxWorkers) - 1) / negatives) + 1;
        var setting = WorkerCount.SuggestShards(spec, [.. Enumerable.Range(least, SweepLimits.MaxWorkers - least + 1)]);
        var factors = negatives > 1 ? $" (shards.data {data} x shards.negatives {negatives})" : "";
        return new(
            "resources.workers",
            $"{workers} workers share only {CountText.Format(shards, "shard")} of the batch{factors}; "
                + $"set {setting}, which changes the weights, or use at most {CountText.Format(shards, "worker")}"
        );
    }

    /// <summary>
    /// Checks that the sweep doesn't keep too many checkpoints. The sweep's stored record lists all of them. With too many, it would become too large
    /// to save halfway through the sweep.
    /// </summary>
    private static Violation? CheckKeptCheckpoints(SweepSpec spec, FieldValues space)
    {
        var kept = space.Corners.Max(trial =>
            Math.Min(
                (trial.Steps / TrainingWay.Of(trial).FindPeriod(trial, metrics: [])) + 1L,
                (long)trial.Checkpoint.KeepLast + trial.Checkpoint.KeepBest
            )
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
