using System.Collections.Concurrent;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Creates the search space of a sweep. A point has only the parameters that its trial uses.</summary>
public static class SweepSpace
{
    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static SearchSpace Create(SweepSpec spec)
    {
        var searched = ParameterPath.In(spec).Where(spec.Parameters.ContainsKey).Select(TrialFields.Get).ToList();
        if (searched.All(field => field.When is null))
        {
            return new SearchSpace(spec.Parameters);
        }

        // Whether a trial uses a field depends only on choices such as task and objective, and on whether weights such as lambda_ms are above 0. So
        // there are few cases to cache, even in a large search space.
        var cases = new ConcurrentDictionary<string, IReadOnlySet<string>>();
        return new SearchSpace(spec.Parameters, values =>
            cases.GetOrAdd(string.Join('\n', searched.Select(field => Case(values.GetValueOrDefault(field.Path)))), _ =>
            {
                var trial = SweepDefaults.Resolve(spec, values);
                return searched.Where(field => Matters(field, trial)).Select(field => field.Path).ToHashSet();
            })
        );
    }

    /// <summary>With the weight 0, the contrastive term is only reported. Its dials would give the same baseline again and again.</summary>
    private static bool Matters(SpecField field, TrialSpec trial) =>
        field.HasMeaningIn(trial)
        && !(field.When == FieldConditions.ContrastiveTerm && trial is { HasLambdaContra: true, LambdaContra: 0 });

    private static string Case(Value? value) =>
        value switch
        {
            null => "",
            { HasStringValue: true } => value.StringValue,
            { BoolValue: true } or { NumberValue: > 0 } => "+",
            _ => "0",
        };
}
