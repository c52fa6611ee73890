using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf.Collections;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Checks the searched parameters: each path must lead to a field, and the field must allow every value that can be drawn.
/// </summary>
internal static class ParameterRules
{
    public static IEnumerable<Violation> Check(SweepSpec spec)
    {
        if (spec.Parameters.Count > SweepLimits.MaxParameters)
        {
            return
            [
                new(
                    "parameters",
                    $"{spec.Parameters.Count} parameters; at most {SweepLimits.MaxParameters} can be searched"
                ),
            ];
        }

        return spec
            .Parameters.OrderBy(parameter => parameter.Key, StringComparer.Ordinal)
            .SelectMany(parameter =>
                Check(parameter.Key, parameter.Value, spec).ToList() is [_, ..] violations
                    ? violations
                    : CheckFirst(parameter.Key, parameter.Value)
            );
    }

    /// <summary>Checks the first values of a valid parameter. The search could learn nothing from a value that it can't draw.</summary>
    private static IEnumerable<Violation> CheckFirst(string path, ParameterSpec parameter)
    {
        var key = $"parameters.{path}.initial";
        if (parameter.Initial.Count > SweepLimits.MaxValues)
        {
            return [new(key, $"{parameter.Initial.Count} values; at most {SweepLimits.MaxValues} can be listed")];
        }

        var dimension = new Dimension(path, parameter);
        var isWhole = Distributions.IsWhole(parameter.Distribution);
        var kind = isWhole ? "whole number" : "number";
        var allowed =
            parameter.Values.Count > 0 ? "one of values" : $"a {kind} from {parameter.Min} to {parameter.Max}";
        return from first in parameter.Initial.Index()
            where dimension.CoordinateOf(first.Item) is null || (isWhole && ArgumentValue.ToNumber(first.Item) % 1 != 0)
            select new Violation(
                $"{key}[{first.Index}]",
                $"{TrialRules.Show(first.Item)} isn't searched; use {allowed}, or widen the search"
            );
    }

    private static IEnumerable<Violation> Check(string path, ParameterSpec parameter, SweepSpec spec)
    {
        var key = $"parameters.{Violation.Shorten(path)}";
        var isRange = parameter.HasDistribution || parameter.HasMin || parameter.HasMax;
        if (SpecNotes.Contain(path) || ParameterPath.Find(path) is not { } field)
        {
            return [new(key, TrainingWay.Of(spec).DescribeUnknownParameter(path) ?? UnknownPath(path))];
        }

        if (parameter.Values.Count > 0)
        {
            return isRange
                ? [new(key, "has both values and a distribution; keep values: [...], or distribution, min and max")]
                : CheckValues(key, path, parameter.Values);
        }

        if (!isRange)
        {
            return
            [
                new(
                    key,
                    "has nothing to search; add values: [...] with at least one value, or distribution, min and max"
                ),
            ];
        }

        return spec.Method == SweepSpecRules.GridMethod
            ? [new(key, $"a grid needs values: [...]; add them, or use method: {SweepSpecRules.RandomMethod}")]
            : CheckRange(key, path, field, parameter);
    }

    private static string UnknownPath(string path)
    {
        var paths = ParameterPath.All.Where(known => !SpecNotes.Contain(known)).ToList();
        var below = paths.Where(known => known.StartsWith(path + ".", StringComparison.Ordinal)).ToList();
        if (below.Count > 0)
        {
            return $"is a group of fields; search one of them: {string.Join(", ", below)}";
        }

        if (SweepFields.FindAdvice(path) is { } advice)
        {
            return $"is not a field of trial; {advice}";
        }

        const string Trial = "trial.";
        var meant =
            SweepFields.FindByOtherName(path) is { } field && field.Path.StartsWith(Trial, StringComparison.Ordinal)
                ? field.Path[Trial.Length..]
                : null;
        meant ??= SweepFields.CorrectOtherName(path) ?? NearestKey.Find(path, paths);
        return "is not a field of trial; "
            + (meant is null ? $"fields: {SweepFields.ListKeys(paths, "trial")}" : $"did you mean {meant}?");
    }

    private static IEnumerable<Violation> CheckValues(string key, string path, RepeatedField<Value> values)
    {
        if (values.Count > SweepLimits.MaxValues)
        {
            yield return new($"{key}.values", $"{values.Count} values; at most {SweepLimits.MaxValues} can be listed");
            yield break;
        }

        var seen = new HashSet<Value>();
        for (var i = 0; i < values.Count; i++)
        {
            if (TrialRules.FindError(path, values[i]) is { } rule)
            {
                yield return new($"{key}.values[{i}]", rule);
            }
            else if (values[i].ListValue is not null && !ArgumentValue.IsAt(path))
            {
                yield return new($"{key}.values[{i}]", $"a list can't be searched; set it in trial.{path}");
            }
            else if (!seen.Add(values[i]))
            {
                yield return new($"{key}.values[{i}]", $"{TrialRules.Show(values[i])} is listed twice; remove one");
            }
        }
    }

    private static List<Violation> CheckRange(string key, string path, FieldDescriptor field, ParameterSpec parameter)
    {
        var rule = TrialFields.Get(path).Rule;
        if (rule is not (FieldRule.Range or FieldRule.Argument))
        {
            return
            [
                new(
                    key,
                    $"allows only certain values, not a range; use values: [...], in which each value must be "
                        + rule.Allowed
                ),
            ];
        }

        if (!Distributions.All.Contains(parameter.Distribution))
        {
            var given = parameter.HasDistribution
                ? $"'{Violation.Shorten(parameter.Distribution)}' is unknown"
                : "is missing";
            return [new($"{key}.distribution", $"{given}; must be one of {string.Join(", ", Distributions.All)}")];
        }

        List<Violation> violations = [];
        var allowsFractions = field.FieldType == FieldType.Double || rule is FieldRule.Argument;
        if (!allowsFractions && !Distributions.IsWhole(parameter.Distribution))
        {
            var whole =
                parameter.Distribution == Distributions.LogUniform
                    ? Distributions.IntLogUniform
                    : Distributions.IntUniform;
            violations.Add(
                new(
                    $"{key}.distribution",
                    $"{parameter.Distribution} draws fractions, but {path} is {ParameterPath.TypeName(field)}; use {whole}"
                )
            );
        }

        violations.AddRange(CheckBounds(key, path, parameter));
        return violations;
    }

    private static List<Violation> CheckBounds(string key, string path, ParameterSpec parameter)
    {
        List<Violation> violations = [];
        foreach (var name in (string[])["min", "max"])
        {
            if (FindBoundError(name, path, parameter) is { } error)
            {
                violations.Add(new($"{key}.{name}", error));
            }
        }

        if (violations.Count > 0)
        {
            return violations;
        }

        if (parameter.Min >= parameter.Max)
        {
            return
            [
                new(
                    $"{key}.min",
                    $"{parameter.Min} is not below max {parameter.Max}; give min < max, or give it a fixed value instead"
                ),
            ];
        }

        return parameter.HasStep && FindStepError(parameter) is { } stepError ? [new($"{key}.step", stepError)] : [];
    }

    /// <summary>Returns the error in <c>min</c> or <c>max</c> of a range. Null if there is none.</summary>
    private static string? FindBoundError(string name, string path, ParameterSpec parameter)
    {
        var (isGiven, bound) = name == "min" ? (parameter.HasMin, parameter.Min) : (parameter.HasMax, parameter.Max);
        if (!isGiven)
        {
            return $"is missing; {parameter.Distribution} needs min and max";
        }

        if (Distributions.IsWhole(parameter.Distribution) && Math.Floor(bound) != bound)
        {
            return $"{bound} is not a whole number, which {parameter.Distribution} needs";
        }

        if (name == "min" && Distributions.IsLogarithmic(parameter.Distribution) && !(bound > 0))
        {
            return $"{bound} has no logarithm; must be above 0";
        }

        var error = TrialRules.FindError(path, new Dimension(path, parameter).ToValue(bound));
        return double.IsFinite(bound) ? error : error ?? $"{bound} is not finite; a range needs two finite numbers";
    }

    /// <summary>Returns the error in the step of a range whose other fields are valid. Null if there is none.</summary>
    private static string? FindStepError(ParameterSpec parameter)
    {
        if (Distributions.IsLogarithmic(parameter.Distribution))
        {
            return $"can't be used with {parameter.Distribution}, which has no fixed distance between values; remove it, or use values: [...]";
        }

        if (!(parameter.Step > 0 && parameter.Step <= parameter.Max - parameter.Min))
        {
            return $"{parameter.Step} is out of range; must be above 0 and at most max - min ({parameter.Max - parameter.Min})";
        }

        return Distributions.IsWhole(parameter.Distribution) && Math.Floor(parameter.Step) != parameter.Step
            ? $"{parameter.Step} is not a whole number, which {parameter.Distribution} needs"
            : null;
    }
}
