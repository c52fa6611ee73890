using System.Collections.Concurrent;
using DivCo.Protocol.Search;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Protocol.Rules;

/// <summary>Creates the search space of a sweep. A point has only the parameters that its trial uses.</summary>
public static class SweepSpace
{
    /// <param name="spec">Output of <see cref="SweepDefaults.Apply"/>.</param>
    public static SearchSpace Create(SweepSpec spec)
    {
        ArgumentNullException.ThrowIfNull(spec);
        var searched = TrialFields.All.Where(field => spec.Parameters.ContainsKey(field.Path)).ToList();
        var deciding = searched.Where(field => field.Decides).Select(field => field.Path).ToList();
        if (deciding.Count == 0 || searched.All(field => field.When is null))
        {
            return new SearchSpace(spec.Parameters);
        }

        // Whether a trial uses a field depends only on choices such as task and objective, and on whether weights such as lambda_ms are above 0. So
        // there are few cases to cache, even in a large search space.
        var cases = new ConcurrentDictionary<string, IReadOnlySet<string>>();
        return new SearchSpace(spec.Parameters, values =>
            cases.GetOrAdd(string.Join('\n', deciding.Select(path => Case(values.GetValueOrDefault(path)))), _ =>
            {
                var trial = SweepDefaults.Resolve(spec, values);
                return searched.Where(field => field.HasMeaningIn(trial)).Select(field => field.Path).ToHashSet();
            })
        );
    }

    private static string Case(Value? value)
    {
        if (value is null)
        {
            return "";
        }

        if (value.KindCase != Value.KindOneofCase.NumberValue)
        {
            return value.ToString();
        }

        return value.NumberValue > 0 ? "+" : "0";
    }
}
