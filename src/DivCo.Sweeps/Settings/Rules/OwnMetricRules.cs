using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks the user's own metrics, as far as that's possible without their files.</summary>
internal static class OwnMetricRules
{
    /// <summary>Returns the metrics that trials of a sweep can be compared by, with the user's own.</summary>
    public static IReadOnlyList<string> MetricsIn(SweepSpec spec) => [.. KnownMetrics.All, .. NamesIn(spec)];

    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    public static IEnumerable<Violation> Check(SweepSpec spec)
    {
        var names = NamesIn(spec);
        if (names.Count > ParameterPath.MaxNames)
        {
            yield return new("trial.metrics", $"has more than {ParameterPath.MaxNames} entries; remove some");
        }

        foreach (var name in names)
        {
            if (FindError(name) is { } error)
            {
                yield return new($"trial.metrics.{Violation.Shorten(name)}", error);
            }
        }

        static string? FindError(string name)
        {
            if (!Regex.IsMatch(name, @"^(?!loss_|train_)[a-z][a-z0-9_]{0,31}\z"))
            {
                return "is not a valid name; use 1 to 32 of a-z, 0-9 and _, beginning with a letter, but not with loss_ or train_";
            }

            return KnownMetrics.All.Contains(name) || MetricNames.IsReserved(name)
                ? "is a built-in metric; choose another name"
                : null;
        }
    }

    /// <summary>Returns the names below <c>metrics</c>.</summary>
    public static List<string> NamesIn(SweepSpec spec) =>
        [
            .. ParameterPath
                .In(spec)
                .Where(path => ParameterPath.Declared(path) == $"metrics.{ParameterPath.AnyName}")
                .Select(path => ParameterPath.NameIn(path)!),
        ];
}
