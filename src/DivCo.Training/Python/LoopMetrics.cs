using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The pure functions that choose the metrics of a loop. They keep the user's names, and no name or number of values fails a trial.</summary>
internal static class LoopMetrics
{
    /// <summary>The most curves that a loop has, and the most metrics of one validation.</summary>
    public const int MaxCount = 500;

    private const string ValidationPrefix = "val_";
    private const int MostNames = 20;

    /// <summary>Returns the values of a step that become curves.</summary>
    /// <param name="known">The names of the curves so far.</param>
    /// <param name="warn">Gets the reason if a value is left out.</param>
    public static Dictionary<string, double> SelectCurves(
        IReadOnlyDictionary<string, double> returned,
        IReadOnlyCollection<string> known,
        Action<string> warn
    )
    {
        Dictionary<string, double> curves = [];
        var room = MaxCount - known.Count;
        foreach (var (name, value) in returned)
        {
            if (!PythonStepFields.IsName(name))
            {
                warn(
                    $"leaves out the value '{Violation.Shorten(name)}'; give it a name of 1 to {PythonStepFields.MaxNameLength} characters, without control characters"
                );
            }
            else if (known.Contains(name) || room-- > 0)
            {
                curves[name] = value;
            }
            else
            {
                warn($"keeps only the first {MaxCount} names that it logs, and leaves out the others");
            }
        }

        return curves;
    }

    /// <summary>Returns the metrics of a validation. One that has the name of a curve of the training gets the prefix val_.</summary>
    /// <param name="warn">Gets the reason if a value is renamed or left out.</param>
    public static Dictionary<string, double> NameValidation(
        IReadOnlyDictionary<string, double> returned,
        IReadOnlyCollection<string> curves,
        Action<string> warn
    )
    {
        Dictionary<string, double> metrics = [];
        foreach (var (name, value) in SelectCurves(returned, known: [], warn))
        {
            var free = name;
            while (curves.Contains(free) || (free != name && (returned.ContainsKey(free) || metrics.ContainsKey(free))))
            {
                free = ValidationPrefix + free;
            }

            if (free != name)
            {
                warn(
                    $"gets {name} from its training and from its validation, so the validation's value is called {free}"
                );
            }

            metrics[free] = value;
        }

        return metrics;
    }

    /// <summary>Returns the error for a goal that a loop doesn't report after its first validation. Null if it reports all goals.</summary>
    public static string? ExplainMissingGoal(
        IEnumerable<string> goals,
        IEnumerable<string> validation,
        IEnumerable<string> curves
    )
    {
        List<string> validated = [.. validation.Order(StringComparer.Ordinal)];
        List<string> trained = [.. curves];
        var missing = goals.Except([.. validated, .. trained, MetricNames.RecentLoss, MetricNames.SamplesPerS]);
        if (missing.FirstOrDefault() is not { } goal)
        {
            return null;
        }

        var returned = validated.Count == 0 ? "no number" : CountText.List(validated, MostNames);
        var others = trained.Count == 0 ? "" : $", and the training has {CountText.List(trained, MostNames)}";
        return $"goal: the first validation doesn't return {goal}. It returns {returned}{others}; "
            + $"name one of these{NearestKey.Suggest(goal, [.. validated, .. trained])}";
    }
}
