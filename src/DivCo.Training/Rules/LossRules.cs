using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Rules;

/// <summary>Checks the user's own losses and metrics, as far as that's possible without their files.</summary>
internal static class LossRules
{
    /// <summary>Returns the metrics that trials of a sweep can be compared by, with those of the user's files.</summary>
    public static IReadOnlyList<string> MetricsIn(SweepSpec spec) =>
        [
            .. KnownMetrics.All,
            .. NamesIn(spec, "losses").Select(name => MetricNames.LossPrefix + name),
            .. NamesIn(spec, "metrics"),
        ];

    /// <param name="spec">Output of <see cref="SweepDefaults.Apply"/>.</param>
    public static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space)
    {
        foreach (var (group, prefix) in new[] { ("losses", MetricNames.LossPrefix), ("metrics", "") })
        {
            var names = NamesIn(spec, group);
            if (names.Count > ParameterPath.MaxNames)
            {
                yield return new(
                    $"trial.{group}",
                    $"has more than {ParameterPath.MaxNames} entries; join or remove some"
                );
            }

            foreach (var name in names)
            {
                if (FindError(group, name, prefix + name) is { } error)
                {
                    yield return new($"trial.{group}.{Violation.Shorten(name)}", error);
                }
            }
        }

        if (NamesIn(spec, "losses").Count > 0 && space.Corners.Any(FieldConditions.BuiltInDomainNetworks.Holds.Invoke))
        {
            yield return new(
                "trial.losses",
                "the built-in networks of task: unpaired take no own losses; remove them, or use your own networks"
            );
        }

        if (!spec.Metric.HasGoal && NamesIn(spec, "metrics").Contains(spec.Metric.Name))
        {
            yield return new("metric.goal", "is needed for your own metric; add goal: minimize or goal: maximize");
        }

        string? FindError(string group, string name, string curve)
        {
            // Curves that start with loss_d_ or end in _d belong to discriminators.
            if (!Regex.IsMatch(name, @"^(?!loss_|d_)[a-z][a-z0-9_]{0,31}(?<!_d)\z"))
            {
                return "is not a valid name; use 1 to 32 of a-z, 0-9 and _, beginning with a letter, but not with loss_ or d_, and not ending in _d";
            }

            if (KnownMetrics.All.Contains(curve))
            {
                return $"would be reported as {curve}, which is a built-in metric; choose another name";
            }

            return space.IsSet($"{group}.{name}.file")
                ? null
                : "has no file; add file: NAME.pt2, written by divco.losses.save_loss";
        }
    }

    /// <summary>Returns the names below <c>losses</c> or <c>metrics</c>.</summary>
    public static List<string> NamesIn(SweepSpec spec, string group) =>
        [
            .. ParameterPath
                .In(spec)
                .Where(path => ParameterPath.Declared(path) == $"{group}.{ParameterPath.AnyName}.file")
                .Select(path => ParameterPath.NameIn(path)!),
        ];
}
