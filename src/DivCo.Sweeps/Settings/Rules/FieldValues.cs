using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The values that each field of the trial can have: the one in <c>trial</c>, or those that the search can draw.</summary>
public sealed class FieldValues(SweepSpec spec)
{
    /// <summary>
    /// Maximum number of integers that are checked in a range. If any integer of the range breaks a rule about divisors, one of these does too,
    /// because no divisor is above 1,024.
    /// </summary>
    private const int MaxEnumerated = 1_025;

    /// <summary>
    /// Maximum number of corners. If there are more, a fixed random sample is taken. A rule concerns few fields, so the sample
    /// still has every combination of those: it misses one of 32 combinations with a probability below one in ten million.
    /// </summary>
    private const int MaxCorners = 512;

    /// <summary>
    /// Complete trials at the corners of the search: each combination of the searched names, and of the smallest and the largest searched
    /// numbers. They are completed like the trials that will train. Rules check these trials.
    /// </summary>
    public IReadOnlyList<TrialSpec> Corners => field ??= FindCorners();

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
            return parameter.Values.Where(IsInteger).Select(listed => (long)listed.NumberValue).Distinct();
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

    /// <summary>Returns a corner's value of a field. If the field is searched, also returns the values between the corners.</summary>
    public IEnumerable<long> Integers(string path, TrialSpec corner) =>
        ParameterPath.Get(corner, path) switch
        {
            int when spec.Parameters.ContainsKey(path) => Integers(path),
            int value => [value],
            _ => [],
        };

    /// <summary>Returns the batch sizes that trials can have, also as the defaults of searched tasks.</summary>
    public List<long> ListBatchSizes() => [.. Integers("batch_size"), .. Corners.Select(trial => trial.BatchSize)];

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

    /// <summary>Returns true if the trial sets the field, or the search draws it.</summary>
    public bool IsSet(string path) =>
        spec.Parameters.ContainsKey(path)
        || (spec.Trial is not null && ParameterPath.Get(spec.Trial, path) is not null);

    private List<TrialSpec> FindCorners()
    {
        // Searching a field of evaluation doesn't turn evaluation on, so that field is reported as unused.
        var axes = (
            from path in ParameterPath.In(spec)
            where spec.Parameters.ContainsKey(path)
            where spec.Trial.Evaluation is not null || !path.StartsWith("evaluation.", StringComparison.Ordinal)
            let values = Extremes(path)
            where values.Count > 0
            select values.ConvertAll(value => KeyValuePair.Create(path, value))
        ).ToList();
        IEnumerable<IEnumerable<KeyValuePair<string, Value>>> corners =
        [
            [],
        ];
        if (axes.Aggregate(1.0, (count, axis) => count * axis.Count) <= MaxCorners)
        {
            corners = axes.Aggregate(corners, (partial, axis) =>
                partial.SelectMany(corner => axis.Select(corner.Append))
            );
        }
        else
        {
            corners =
                from number in Enumerable.Range(0, MaxCorners)
                let draws = new Draws(0, number, "corner")
                select axes.Select((axis, k) => axis[(int)(draws.Uniform(k) * axis.Count)]);
        }

        return [.. corners.Select(corner => TrialDefaults.Complete(ParameterPath.With(spec.Trial, corner)))];
    }

    /// <summary>Returns every allowed text of a searched field. For numbers, returns only the smallest and the largest allowed one.</summary>
    private List<Value> Extremes(string path)
    {
        var parameter = spec.Parameters[path];
        var isStepped = parameter.Step >= 1 && IsInteger(parameter.Step) && IsInteger(parameter.Min);
        var last = isStepped ? parameter.Max - ((parameter.Max - parameter.Min) % parameter.Step) : parameter.Max;
        IEnumerable<Value> values =
            parameter.Values.Count > 0 ? parameter.Values : [Value.ForNumber(parameter.Min), Value.ForNumber(last)];
        var allowed = values.Where(value => TrialRules.FindError(path, value) is null).Distinct().ToList();
        return allowed.Count > 1 && allowed.TrueForAll(value => value.HasNumberValue)
            ? [allowed.MinBy(value => value.NumberValue)!, allowed.MaxBy(value => value.NumberValue)!]
            : allowed;
    }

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
