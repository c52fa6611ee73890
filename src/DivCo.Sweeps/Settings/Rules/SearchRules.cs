using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Checks name, method, metric, limits and resources. The table <see cref="SweepFields"/> has the allowed values of most fields. This class also
/// checks limits that depend on other fields.
/// </summary>
internal static class SearchRules
{
    public static IEnumerable<Violation> Check(SweepSpec spec)
    {
        if (!SweepFields.Name.Rule.Allows(Value.ForString(spec.Name)))
        {
            yield return new(
                "name",
                spec.Name == ""
                    ? $"is missing; use {SweepFields.Name.Rule.Allowed}"
                    : $"'{Violation.Shorten(spec.Name)}' is not a valid name; use {SweepFields.Name.Rule.Allowed}"
            );
        }

        foreach (var field in SweepFields.Own)
        {
            if (Check(spec, field) is { } violation)
            {
                yield return violation;
            }
        }
    }

    private static Violation? Check(SweepSpec spec, SpecField field) =>
        (field.Path, SweepFields.Paths.Get(spec, field.Path)) switch
        {
            ("limits.max_trials", _) when Grid(spec) is { } tooLarge => tooLarge,
            (_, Value value) when !field.Rule.Allows(value) => new(
                field.Path,
                $"{ArgumentValue.Show(value)} is not allowed; must be {field.Rule.Allowed}"
            ),
            (_, string text) when field.Rule is FieldRule.Text && !field.Rule.Allows(Value.ForString(text)) => new(
                field.Path,
                $"'{Violation.Shorten(text)}' is not allowed; must be {field.Rule.Allowed}"
            ),
            (_, string text) when field.Rule is FieldRule.Names names => OneOf(field.Path, text, names.Members),
            (_, int or double) and (_, var number) when !field.Rule.Allows(Value.ForNumber(Convert.ToDouble(number))) =>
                new(field.Path, $"{number} is out of range; must be {field.Rule.Allowed}"),
            _ => null,
        };

    /// <summary>Checks the name of a metric. Those of an own step are checked later, with its file.</summary>
    internal static Violation? CheckMetric(string field, string name, SweepSpec spec) =>
        TrainingWay.Of(spec).MayReportUnlisted(name) ? null : OneOf(field, name, OwnMetricRules.MetricsIn(spec));

    internal static Violation? OneOf(string field, string value, IReadOnlyList<string> allowed)
    {
        if (allowed.Contains(value))
        {
            return null;
        }

        var metric = MetricAliases.Find(value);
        var meant = allowed.Contains(metric) ? metric : NearestKey.Find(value, allowed);
        var question = meant is null ? "" : $"; did you mean {meant}?";
        var need = MetricNames.IsEvaluated(meant ?? "")
            ? " It needs evaluation: {} below trial, and a folder named test with images to compare with"
            : "";
        return new(
            field,
            $"'{Violation.Shorten(value)}' is unknown; must be one of {string.Join(", ", allowed)}{question}{need}"
        );
    }

    private static Violation? Grid(SweepSpec spec) =>
        spec.Method == SweepSpecRules.GridMethod && GridSize.Compute(spec) is > SweepLimits.MaxTrials and var grid
            ? new(
                "parameters",
                $"the grid has {(grid == long.MaxValue ? "more than 10^18" : grid)} combinations, but at most "
                    + $"{SweepLimits.MaxTrials} are allowed; list fewer values or use method: {SweepSpecRules.RandomMethod}"
            )
            : null;
}
