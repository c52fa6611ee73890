using System.Globalization;
using System.Numerics;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Formats;

/// <summary>An argument of a step's constructor as a <see cref="Value"/>. <c>divco/_core/arguments.py</c> decodes it.</summary>
/// <remarks>
/// None, booleans, strings and lists are themselves. A whole number is an int, and any other number a float. All the rest is a struct with one
/// field: <c>{"float": "2.0"}</c>, <c>{"int": "9007199254740992"}</c>, <c>{"tuple": [1, 2]}</c> or <c>{"dict": [["key", 1]]}</c>.
/// Each argument has only one form, so equal values mean equal arguments.
/// </remarks>
public static partial class ArgumentValue
{
    /// <summary>The field of a trial that has the arguments.</summary>
    public const string Group = "arguments";

    /// <summary>The tag of a tuple in YAML.</summary>
    public const string TupleTag = "!tuple";

    /// <summary>The most containers inside each other. Protobuf reads 100 levels of messages, and a dictionary takes seven.</summary>
    public const int MaxDepth = 10;

    public const int MaxBytes = 16_384;

    private const string Float = "float",
        Integer = "int",
        Tuple = "tuple",
        Dictionary = "dict";

    /// <summary>Returns true for the path of an argument below a trial, such as <c>arguments.width</c>.</summary>
    public static bool IsAt(string path) => path.StartsWith($"{Group}.", StringComparison.Ordinal);

    /// <summary>Returns a searched path as its user writes it: <c>lr</c> for <c>arguments.lr</c>, unless that could mean a setting of the sweep too.</summary>
    /// <param name="searched">All searched paths. Any sweep may add <c>seed</c> to them, to test its winner.</param>
    public static string ShortenPath(string path, IEnumerable<string> searched)
    {
        var name = IsAt(path) ? path[(Group.Length + 1)..] : path;
        return name == "seed" || searched.Contains(name) ? path : name;
    }

    /// <summary>
    /// Returns the names for a list of both arguments and divco's settings, by path. An argument has the name that <see cref="ShortenPath"/> gives it.
    /// A setting with the same name is called <c>trial.NAME</c>.
    /// </summary>
    public static Dictionary<string, string> NameSettings(IReadOnlyList<string> paths, ICollection<string> searched)
    {
        var names = paths.Where(IsAt).ToDictionary(path => path, path => ShortenPath(path, searched));
        var taken = names.Values.ToHashSet();
        foreach (var path in paths.Where(path => !IsAt(path)))
        {
            names[path] = taken.Contains(path) ? $"trial.{path}" : path;
        }

        return names;
    }

    public static Value ForFloat(double number) =>
        double.IsFinite(number) && !double.IsInteger(number)
            ? Value.ForNumber(number)
            : Wrap(Float, Value.ForString(FormatFloat(number)));

    public static Value ForInteger(BigInteger number) =>
        BigInteger.Abs(number) < (long)ParameterPath.MaxExactInteger
            ? Value.ForNumber((long)number)
            : Wrap(Integer, Value.ForString(number.ToString(CultureInfo.InvariantCulture)));

    public static Value ForTuple(IEnumerable<Value> items) => Wrap(Tuple, Value.ForList([.. items]));

    public static Value ForDictionary(IEnumerable<(Value Key, Value Value)> entries) =>
        Wrap(Dictionary, Value.ForList([.. entries.Select(entry => Value.ForList(entry.Key, entry.Value))]));

    /// <summary>Parses a decimal number of YAML, such as 2, 2.0, 1e-5 or .inf. Null for any other text.</summary>
    public static Value? ParseNumber(string text) =>
        text.ToLowerInvariant() switch
        {
            ".inf" or "+.inf" => ForFloat(double.PositiveInfinity),
            "-.inf" => ForFloat(double.NegativeInfinity),
            ".nan" => ForFloat(double.NaN),
            { Length: > MaxBytes } => null,
            _ when IntegerPattern().IsMatch(text) => ForInteger(BigInteger.Parse(text, CultureInfo.InvariantCulture)),
            _ when FloatPattern().IsMatch(text) => ForFloat(double.Parse(text, CultureInfo.InvariantCulture)),
            _ => null,
        };

    /// <summary>Returns the finite number that a value stands for. Null if it's anything else, or too large an int.</summary>
    public static double? ToNumber(Value value)
    {
        if (value.HasNumberValue)
        {
            return value.NumberValue;
        }

        var text = Unwrap(value, Float)?.StringValue;
        var isNumber = double.TryParse(text, CultureInfo.InvariantCulture, out var number);
        return isNumber && double.IsFinite(number) ? number : null;
    }

    /// <summary>Returns true if a value is an argument in its only form, within the limits.</summary>
    public static bool IsValid(Value value) => value.CalculateSize() <= MaxBytes && IsValid(value, MaxDepth);

    /// <summary>Lists the values in an argument that are no containers, with paths such as <c>config.folders.0</c>.</summary>
    public static IEnumerable<(string Path, Value Value)> ListLeaves(string path, Value value)
    {
        if (ListEntries(value) is { } entries)
        {
            return entries.SelectMany(entry => ListLeaves($"{path}.{Format(entry.Key)}", entry.Value));
        }

        return (Unwrap(value, Tuple) ?? value).ListValue is { } list
            ? list.Values.SelectMany((item, index) => ListLeaves($"{path}.{index}", item))
            : [(path, value)];
    }

    /// <summary>Converts a value to plain JSON, in which a tuple is an array.</summary>
    public static JsonNode? ToJson(Value value) =>
        value switch
        {
            { HasStringValue: true } => value.StringValue,
            { HasBoolValue: true } => value.BoolValue,
            { HasNullValue: true } => null,
            _ when (Unwrap(value, Tuple) ?? value).ListValue is { } list => new JsonArray([
                .. list.Values.Select(ToJson),
            ]),
            _ when ListEntries(value) is { } entries => new JsonObject(
                entries.Select(entry => KeyValuePair.Create(ToJson(entry.Key)!.ToString(), ToJson(entry.Value)))
            ),
            _ when ToNumber(value) is { } number => number,
            _ when long.TryParse(Format(value), CultureInfo.InvariantCulture, out var large) => large,
            _ => Format(value),
        };

    /// <summary>Returns a value as one line of YAML, which a sweep file or <c>--set</c> reads as the same value.</summary>
    public static string Format(Value value) =>
        value switch
        {
            { HasStringValue: true } => YamlText.Format(value.StringValue),
            { HasNumberValue: true } when IsSmallInteger(value.NumberValue) => $"{(long)value.NumberValue}",
            { HasNumberValue: true } => value.NumberValue.ToString("R", CultureInfo.InvariantCulture),
            { HasBoolValue: true } => value.BoolValue ? "true" : "false",
            { ListValue: { } list } => $"[{string.Join(", ", list.Values.Select(Format))}]",
            { StructValue: null } => "null",
            _ when UnwrapNumber(value) is { } number => number,
            _ when Unwrap(value, Tuple) is { } items => $"{TupleTag} {Format(items)}",
            _ when ListEntries(value) is { } entries =>
                $"{{{string.Join(", ", entries.Select(entry => $"{Format(entry.Key)}: {Format(entry.Value)}"))}}}",
            _ => value.ToString(),
        };

    /// <summary>Like <see cref="ToText"/>, as a part of one line: a string also gets quotes if it has line breaks or control characters.</summary>
    public static string Show(Value value) => value.StringValue.Any(char.IsControl) ? Format(value) : ToText(value);

    /// <summary>Formats a value for a table. A string only gets quotes if it looks like another value, and an upload loses its hash.</summary>
    public static string ToText(Value value)
    {
        var text = value.StringValue;
        var isClear = text is not ("" or "null" or "true" or "false" or ['[' or '{' or '!' or '"', ..]);
        return isClear && ParseNumber(text) is null ? UploadName.Split(text).Name : Format(value);
    }

    private static bool IsValid(Value value, int depth)
    {
        return value switch
        {
            { HasNullValue: true } or { HasBoolValue: true } or { HasStringValue: true } => true,
            { ListValue: { } list } => AreValid(list.Values),
            _ when Unwrap(value, Tuple)?.ListValue is { } items => AreValid(items.Values),
            _ when ListEntries(value) is { } entries => AreKeys(entries.ConvertAll(entry => entry.Key))
                && AreValid(entries.Select(entry => entry.Value)),
            _ => IsValidNumber(value),
        };

        bool AreValid(IEnumerable<Value> items) => depth > 0 && items.All(item => IsValid(item, depth - 1));
    }

    private static bool IsValidNumber(Value value) => value.Equals(ParseNumber(Format(value)));

    /// <summary>Returns true for strings and ints that a path such as <c>config.1</c> can tell apart.</summary>
    private static bool AreKeys(List<Value> keys) =>
        keys.TrueForAll(key => key.HasStringValue || (IsValidNumber(key) && IntegerPattern().IsMatch(Format(key))))
        && keys.DistinctBy(key => key.HasStringValue ? key.StringValue : Format(key)).Count() == keys.Count;

    private static bool IsSmallInteger(double number) =>
        double.IsInteger(number) && Math.Abs(number) < ParameterPath.MaxExactInteger;

    private static string FormatFloat(double number)
    {
        var text = number.ToString("R", CultureInfo.InvariantCulture);
        return number switch
        {
            double.PositiveInfinity => ".inf",
            double.NegativeInfinity => "-.inf",
            double.NaN => ".nan",
            _ => IntegerPattern().IsMatch(text) ? $"{text}.0" : text,
        };
    }

    /// <summary>Returns the entries of a dictionary. Null for any other value.</summary>
    private static List<(Value Key, Value Value)>? ListEntries(Value value) =>
        Unwrap(value, Dictionary)?.ListValue?.Values is { } pairs
        && pairs.All(pair => pair.ListValue?.Values.Count == 2)
            ? [.. pairs.Select(pair => (pair.ListValue.Values[0], pair.ListValue.Values[1]))]
            : null;

    private static Value Wrap(string kind, Value content) => Value.ForStruct(new() { Fields = { [kind] = content } });

    private static Value? Unwrap(Value value, string kind) =>
        value.StructValue?.Fields is { Count: 1 } fields ? fields.GetValueOrDefault(kind) : null;

    private static string? UnwrapNumber(Value value) => (Unwrap(value, Float) ?? Unwrap(value, Integer))?.StringValue;

    [GeneratedRegex(@"\A[-+]?[0-9]+\z")]
    private static partial Regex IntegerPattern();

    [GeneratedRegex(@"\A[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?\z")]
    private static partial Regex FloatPattern();
}
