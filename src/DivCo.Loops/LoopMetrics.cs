using DivCo.Children;
using DivCo.Engine.Diagnosis;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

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

    /// <summary>Returns the numbers of a step for the trial's history.</summary>
    /// <param name="step">Counted from 1.</param>
    public static UpdateRecord CreateRecord(int step, PythonStepDefinition loop, ChildRecord numbers)
    {
        var norms = SelectKnown(numbers.Norms);
        var rates = SelectKnown(numbers.Rates);
        return new(step, loop.Body, UpdateOutcome.Applied, numbers.Curves, norms, rates, numbers.LossScale);

        Dictionary<string, double> SelectKnown(IReadOnlyDictionary<string, double> values) =>
            values.Where(value => loop.Networks.Contains(value.Key)).ToDictionary();
    }

    /// <summary>Returns the warning for a step that has returned a NaN or an infinity. Null if it hasn't.</summary>
    public static string? DescribeNonFinite(int step, IReadOnlyDictionary<string, double> curves)
    {
        var names = curves.Where(curve => !double.IsFinite(curve.Value)).Select(curve => curve.Key).ToList();
        return names.Count == 0
            ? null
            : $"has a NaN or an infinity as {CountText.List(names, MostNames)} in step {step}. It trains on while its weights, buffers and optimizers stay finite";
    }

    /// <summary>Returns the validation of a step. A value whose name the training has too gets the prefix val_.</summary>
    /// <param name="history">The history with the step's curves.</param>
    /// <param name="warn">Gets the reason if a value is renamed, left out or not finite.</param>
    public static LatestValidation NameValidation(
        int step,
        IReadOnlyDictionary<string, double> returned,
        TrainingHistory history,
        Action<string> warn
    )
    {
        Dictionary<string, double> metrics = [];
        Dictionary<string, string> renamed = [];
        foreach (var (name, value) in SelectCurves(returned, known: [], warn))
        {
            var free = name;
            while (
                history.HasMetric(free) || (free != name && (returned.ContainsKey(free) || metrics.ContainsKey(free)))
            )
            {
                free = ValidationPrefix + free;
            }

            if (free != name)
            {
                renamed[name] = free;
                warn(
                    $"gets {name} from its training and from its validation, so the validation's value is called {free}"
                );
            }

            if (!double.IsFinite(value))
            {
                warn($"has a validation whose {free} is NaN or infinite");
            }

            metrics[free] = value;
        }

        var before = history.Validation;
        var earlier = before?.EarlierNames.Union(before.Metrics.Keys).Except(metrics.Keys) ?? [];
        return new(step, Gap: step - (before?.Step ?? 0), metrics)
        {
            EarlierNames = [.. earlier.Take(MaxCount)],
            Renamed = renamed,
        };
    }

    /// <summary>Returns the error for a goal that a loop has never reported, or that may mean two of its values. Null if all goals are fine.</summary>
    /// <param name="validation">Null if the loop has none.</param>
    /// <param name="curves">The names that its training reports.</param>
    public static string? ExplainWrongGoal(
        IEnumerable<string> goals,
        LatestValidation? validation,
        IEnumerable<string> curves
    )
    {
        List<string> validated =
        [
            .. validation?.Metrics.Keys.Union(validation.EarlierNames).Order(StringComparer.Ordinal).AsEnumerable()
                ?? [],
        ];
        List<string> trained = [.. curves];
        foreach (var goal in goals)
        {
            if (validation?.Renamed.GetValueOrDefault(goal) is { } renamed)
            {
                var fix = renamed.StartsWith(ValidationPrefix + ValidationPrefix, StringComparison.Ordinal)
                    ? "Give the training's value another name"
                    : $"For the validation's value, name {renamed}; for the training's, give one of the two another name";
                return $"both the training and the validation report {goal}. {fix}";
            }

            if (!validated.Contains(goal) && !trained.Contains(goal) && !MetricNames.IsAuxiliary(goal))
            {
                var ofValidation = validation is null
                    ? "It has no validation"
                    : $"Its validation returns {List(validated)}";
                return $"the loop doesn't report {goal}. {ofValidation}, and its training returns {List(trained)}"
                    + NearestKey.Suggest(goal, [.. validated, .. trained])
                    + PythonStepFields.AdviseBuiltInGoal(goal);
            }
        }

        return null;

        static string List(List<string> names) => names.Count == 0 ? "no number" : CountText.List(names, MostNames);
    }
}
