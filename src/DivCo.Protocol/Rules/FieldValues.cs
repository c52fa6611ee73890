using DivCo.Protocol.Search;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Protocol.Rules;

/// <summary>The values that each field of the trial can have: the one in <c>trial</c>, or those that the search can draw.</summary>
internal sealed class FieldValues(SweepSpec spec)
{
    /// <summary>
    /// Maximum number of integers that are checked in a range. If any integer of the range breaks a rule about divisors, one of these does too,
    /// because no divisor is above 1,024.
    /// </summary>
    private const int MaxEnumerated = 1_025;

    /// <summary>
    /// Returns the field that error messages name: <c>parameters.tau</c> if the search draws it, otherwise <c>trial.tau</c>.
    /// </summary>
    public string FieldOf(string path) => spec.Parameters.ContainsKey(path) ? $"parameters.{path}" : $"trial.{path}";

    /// <summary>
    /// Returns the integers that a field can have, in ascending order for a range. Skips all other values, because the field's own rule reports them.
    /// </summary>
    public IEnumerable<long> Integers(string path)
    {
        if (!spec.Parameters.TryGetValue(path, out var parameter))
        {
            return spec.Trial is not null && ParameterPath.Get(spec.Trial, path) is int value ? [value] : [];
        }

        if (parameter.Values.Count > 0)
        {
            return parameter.Values.Where(IsInteger).Select(listed => (long)listed.NumberValue);
        }

        var step = parameter.HasStep ? parameter.Step : 1;
        return
            Distributions.IsWhole(parameter.Distribution)
            && IsInteger(parameter.Min)
            && IsInteger(parameter.Max)
            && IsInteger(step)
            && step >= 1
            ? Range((long)parameter.Min, (long)parameter.Max, (long)step)
            : [];
    }

    /// <summary>Returns the texts that a field can have.</summary>
    public IEnumerable<string> Texts(string path)
    {
        if (spec.Parameters.TryGetValue(path, out var parameter))
        {
            return parameter
                .Values.Where(value => value.KindCase == Value.KindOneofCase.StringValue)
                .Select(value => value.StringValue);
        }

        return spec.Trial is not null && ParameterPath.Get(spec.Trial, path) is string text ? [text] : [];
    }

    /// <summary>
    /// Returns every allowed text of a searched field. For numbers, returns only the smallest and the largest allowed one.
    /// </summary>
    public IEnumerable<Value> Extremes(string path)
    {
        var (parameter, rule) = (spec.Parameters[path], TrialFields.Get(path).Rule);
        IEnumerable<Value> values =
            parameter.Values.Count > 0
                ? parameter.Values
                : [Value.ForNumber(parameter.Min), Value.ForNumber(parameter.Max)];
        var allowed = values
            .Where(value => ParameterPath.Convert(ParameterPath.Find(path)!, value) is not null && rule.Allows(value))
            .ToList();
        var numbers = allowed.Where(value => value.KindCase == Value.KindOneofCase.NumberValue).ToList();
        return numbers.Count == 0
            ? allowed.Distinct()
            : new[]
            {
                numbers.MinBy(value => value.NumberValue)!,
                numbers.MaxBy(value => value.NumberValue)!,
            }.Distinct();
    }

    /// <summary>Returns true if the trial sets the field, or the search draws it.</summary>
    public bool IsSet(string path) =>
        spec.Parameters.ContainsKey(path)
        || (spec.Trial is not null && ParameterPath.Get(spec.Trial, path) is not null);

    private static IEnumerable<long> Range(long min, long max, long step)
    {
        for (var value = min; value <= max && (value - min) / step < MaxEnumerated; value += step)
        {
            yield return value;
        }
    }

    private static bool IsInteger(Value value) =>
        value.KindCase == Value.KindOneofCase.NumberValue && IsInteger(value.NumberValue);

    private static bool IsInteger(double number) =>
        Math.Abs(number) <= ParameterPath.MaxExactInteger && Math.Floor(number) == number;
}
