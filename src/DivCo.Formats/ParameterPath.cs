using System.Collections;
using DivCo.Api.V1;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Formats;

/// <summary>Access to the fields of a trial by their path below <c>trial</c>, such as <c>tau</c> or <c>model.width</c>.</summary>
public static class ParameterPath
{
    /// <summary>2^53. Drawn values are doubles, which represent every integer up to this one exactly.</summary>
    public const double MaxExactInteger = 9007199254740992;

    /// <summary>Stands for a name that the user chooses, as in <c>arguments.NAME</c> and <c>optimizers.NAME.lr</c>.</summary>
    public const string AnyName = "NAME";

    /// <summary>The most names in a group such as <c>arguments</c>.</summary>
    public const int MaxNames = 32;

    private static readonly MessagePaths _paths = new(TrialSpec.Descriptor);
    private static readonly ILookup<bool, string> _byNaming = All.ToLookup(path => NameIn(path) is not null);

    /// <summary>All paths that lead to a single value, in ordinal order. Some have <see cref="AnyName"/>.</summary>
    public static IReadOnlyCollection<string> All => _paths.All;

    /// <summary>Returns <see cref="All"/> with the names that these trials have, in ordinal order.</summary>
    public static IEnumerable<string> In(params TrialSpec?[] trials) => In(trials, []);

    /// <summary>Returns <see cref="All"/> with the names in the sweep's trial and in its parameters, in ordinal order.</summary>
    public static IEnumerable<string> In(SweepSpec spec) => In([spec.Trial], spec.Parameters.Keys);

    /// <summary>Returns the user's name in a path, such as G in <c>optimizers.G.lr</c>. Null if the path has none.</summary>
    public static string? NameIn(string path) =>
        path.Split('.') switch
        {
            [var group, _, ..] when HasNamedValues(group) => path[(group.Length + 1)..],
            [_, .. { Length: > 0 } name, _] => string.Join('.', name),
            _ => null,
        };

    /// <summary>Returns a path as it is in <see cref="All"/>: with <see cref="AnyName"/> instead of the user's name.</summary>
    public static string Declared(string path) =>
        path.Split('.') switch
        {
            [var group, _, ..] when HasNamedValues(group) => $"{group}.{AnyName}",
            [var group, _, .., var field] => $"{group}.{AnyName}.{field}",
            _ => path,
        };

    /// <summary>Returns the keys of a path in a sweep file. The user's name is one key, even if it has dots.</summary>
    public static string[] Split(string path) =>
        path.Split('.', StringSplitOptions.RemoveEmptyEntries) switch
        {
            [var group, _, ..] when HasNamedValues(group) => [group, NameIn(path)!],
            [var group, _, _, .., var field] when _paths.Find(path) is not null => [group, NameIn(path)!, field],
            var keys => keys,
        };

    /// <summary>Returns the field at the end of a path. Null if there is none, or if the path leads to a group of fields.</summary>
    public static FieldDescriptor? Find(string path) => _paths.Find(path);

    /// <summary>Returns the value at a path. Null if the trial doesn't set it.</summary>
    public static object? Get(TrialSpec trial, string path) => _paths.Get(trial, path);

    /// <summary>Returns a copy of the trial with these values.</summary>
    /// <exception cref="ArgumentException">A path leads to no field, or a value has the wrong type.</exception>
    public static TrialSpec With(TrialSpec trial, IEnumerable<KeyValuePair<string, Value>> parameters)
    {
        var copy = trial.Clone();
        foreach (var (path, value) in parameters)
        {
            var field = Find(path)
                ?? throw new ArgumentException($"{path}: a trial has no such field", nameof(parameters));
            var typed = Convert(field, value)
                ?? throw new ArgumentException($"{path}: {value} is not {TypeName(field)}", nameof(parameters));
            Set(copy, path, typed);
        }

        return copy;
    }

    /// <summary>Converts a value to the type of a field. Null if the value isn't exactly of that type.</summary>
    public static object? Convert(FieldDescriptor field, Value value) =>
        (field.FieldType, value.KindCase) switch
        {
            (FieldType.String, Value.KindOneofCase.StringValue) => value.StringValue,
            (FieldType.Bool, Value.KindOneofCase.BoolValue) => value.BoolValue,
            (FieldType.Double, Value.KindOneofCase.NumberValue) when double.IsFinite(value.NumberValue) =>
                value.NumberValue,
            (FieldType.Int32, Value.KindOneofCase.NumberValue)
                when IsWhole(value.NumberValue, int.MinValue, int.MaxValue) => (int)value.NumberValue,
            (FieldType.UInt64, Value.KindOneofCase.NumberValue) when IsWhole(value.NumberValue, 0, MaxExactInteger) =>
                (ulong)value.NumberValue,
            (FieldType.Message, _) => value,
            _ => null,
        };

    /// <summary>Returns the type of a field in words, such as "a whole number".</summary>
    public static string TypeName(FieldDescriptor field) =>
        field.FieldType switch
        {
            FieldType.String => "a string",
            FieldType.Bool => "true or false",
            FieldType.Double => "a number",
            FieldType.UInt64 => "a whole number of at least 0 (at most 2^53 if the search draws it)",
            _ => "a whole number",
        };

    /// <summary>Sets the value at a path. Null removes the value.</summary>
    public static void Set(TrialSpec trial, string path, object? value)
    {
        if (value is null)
        {
            _paths.Clear(trial, path);
        }
        else
        {
            _paths.Set(trial, path, value);
        }
    }

    private static IEnumerable<string> In(TrialSpec?[] trials, IEnumerable<string> searched)
    {
        // One name above the limit is enough to refuse a sweep, and a hostile one can't cause more work.
        string[] named =
        [
            .. from path in _byNaming[true]
            let start = path.Split('.')[0]
            let map = TrialSpec.Descriptor.FindFieldByName(start).Accessor
            from name in trials
                .OfType<TrialSpec>()
                .SelectMany(trial => ((IDictionary)map.GetValue(trial)).Keys.Cast<string>().Take(MaxNames + 1))
                .Union(
                    searched
                        .Where(key => key.StartsWith($"{start}.", StringComparison.Ordinal))
                        .Select(NameIn)
                        .OfType<string>()
                        .Distinct()
                        .Take(MaxNames + 1)
                )
            select path.Replace(AnyName, name, StringComparison.Ordinal),
        ];
        return named.Length == 0 ? _byNaming[false] : _byNaming[false].Concat(named).Order(StringComparer.Ordinal);
    }

    /// <summary>Returns true if a field of the trial has a single value for each name, as <c>arguments</c> has.</summary>
    private static bool HasNamedValues(string group) =>
        TrialSpec.Descriptor.FindFieldByName(group) is { IsMap: true } map
        && !MessagePaths.IsGroup(MessagePaths.ValueOf(map));

    private static bool IsWhole(double number, double min, double max) =>
        number >= min && number <= max && Math.Floor(number) == number;
}
