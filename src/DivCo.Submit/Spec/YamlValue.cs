using System.Globalization;
using System.Text.RegularExpressions;
using DivCo.Formats;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Submit.Spec;

/// <summary>
/// Converter from YAML 1.2 scalars (core schema, decimal numbers only) to values of protobuf fields. It guesses nothing: <c>yes</c> isn't a
/// boolean, and <c>'1'</c> isn't a number.
/// </summary>
internal static partial class YamlValue
{
    /// <summary>
    /// Converts a scalar to the type of a field. If the scalar doesn't fit, returns null, and <paramref name="needs"/> describes the values that
    /// the field accepts.
    /// </summary>
    public static object? Convert(FieldDescriptor field, YamlTree tree, out string needs)
    {
        (needs, object? value) = field.FieldType switch
        {
            FieldType.String => (
                "a string",
                tree is YamlTree.Scalar text && !(text.IsUnquoted && IsTyped(text.Text)) ? text.Text : (object?)null
            ),
            FieldType.Bool => ("true or false", Plain(tree) is { } plain ? (object?)ParseBoolean(plain) : null),
            FieldType.Double => ("a finite number", Plain(tree) is { } plain ? (object?)ParseNumber(plain) : null),
            FieldType.Int32 => (
                "a whole number",
                Plain(tree) is { } plain && IsInteger(plain) && int.TryParse(plain, out var number)
                    ? number
                    : (object?)null
            ),
            FieldType.UInt64 => (
                "a whole number from 0 to 2^64 - 1",
                Plain(tree) is { } plain && IsInteger(plain) && ulong.TryParse(plain, out var number)
                    ? number
                    : (object?)null
            ),
            FieldType.Message => ("a number or a list of numbers", ConvertListOrScalar(tree)),
            _ => throw new NotSupportedException($"{field.FullName}: not a scalar type of a sweep file"),
        };
        needs += Hint(field.FieldType, tree);
        return value;
    }

    /// <summary>Converts a value that a search can try: a number, a string or a boolean. Returns null and a reason for anything else.</summary>
    public static Value? ConvertSearched(YamlTree tree, out string reason)
    {
        reason = $"{tree.Description} is not a value to search; use numbers, strings, true or false";
        if (tree is not YamlTree.Scalar scalar)
        {
            return null;
        }

        if (!scalar.IsUnquoted || !IsTyped(scalar.Text))
        {
            return Value.ForString(scalar.Text);
        }

        if (ParseBoolean(scalar.Text) is bool truth)
        {
            return Value.ForBool(truth);
        }

        if (ParseNumber(scalar.Text) is not double number)
        {
            return null;
        }

        var inexact = IsInteger(scalar.Text) && Math.Abs(number) >= 9007199254740992;
        reason = $"{scalar.Description} is not below 2^53, the limit for exact integers";
        return inexact ? null : Value.ForNumber(number);
    }

    private static Value? ConvertListOrScalar(YamlTree tree) =>
        tree is YamlTree.Sequence list
            ? Value.ForList([.. list.Items.Select(item => ConvertListOrScalar(item) ?? Value.ForNull())])
            : ConvertSearched(tree, out _);

    private static string? Plain(YamlTree tree) =>
        tree is YamlTree.Scalar { IsUnquoted: true } scalar ? scalar.Text : null;

    public static bool? ParseBoolean(string text) =>
        text switch
        {
            "true" or "True" or "TRUE" => true,
            "false" or "False" or "FALSE" => false,
            _ => null,
        };

    private static double? ParseNumber(string text) =>
        NumberPattern().IsMatch(text)
        && double.TryParse(text, CultureInfo.InvariantCulture, out var number)
        && double.IsFinite(number)
            ? number
            : null;

    private static bool IsInteger(string text) => IntegerPattern().IsMatch(text);

    /// <summary>Returns whether YAML reads the unquoted text as something other than a string.</summary>
    private static bool IsTyped(string text) =>
        text is "" or "~" or "null" or "Null" or "NULL"
        || ParseBoolean(text) is not null
        || NumberPattern().IsMatch(text)
        || SpecialNumberPattern().IsMatch(text);

    private static string Hint(FieldType type, YamlTree tree) =>
        (type, tree) switch
        {
            (FieldType.String, YamlTree.Scalar { IsUnquoted: true, Text: not "" }) =>
                " (to make it a string, write it in quotes)",
            (FieldType.Bool, YamlTree.Scalar { Text: "yes" or "no" or "on" or "off" }) =>
                " (YAML 1.2 has only true and false)",
            (not FieldType.String, YamlTree.Scalar { IsUnquoted: false }) => " (without quotes)",
            _ => "",
        };

    [GeneratedRegex(@"\A[-+]?[0-9]{1,30}\z")]
    private static partial Regex IntegerPattern();

    [GeneratedRegex(@"\A[-+]?(\.[0-9]{1,40}|[0-9]{1,40}(\.[0-9]{0,40})?)([eE][-+]?[0-9]{1,5})?\z")]
    private static partial Regex NumberPattern();

    [GeneratedRegex(@"\A([-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN))\z")]
    private static partial Regex SpecialNumberPattern();
}

/// <summary>A parsed YAML value, with its place in the file.</summary>
internal abstract record YamlTree(Place Place)
{
    /// <param name="IsUnquoted">True if the text is written without quotes. It can then be a number, a boolean or null.</param>
    public sealed record Scalar(Place Place, string Text, bool IsUnquoted) : YamlTree(Place);

    public sealed record Sequence(Place Place, IReadOnlyList<YamlTree> Items, bool IsTuple = false) : YamlTree(Place);

    /// <summary>An argument of a step. Edits take it as one value: they merge nothing into it, and its null removes nothing.</summary>
    public sealed record Argument(YamlTree Content) : YamlTree(Content.Place);

    public sealed record Mapping(Place Place, IReadOnlyList<(Scalar Key, YamlTree Value)> Entries) : YamlTree(Place)
    {
        public YamlTree? Find(string key) => Entries.FirstOrDefault(entry => entry.Key.Text == key).Value;
    }

    public string Description =>
        this switch
        {
            Scalar { IsUnquoted: true, Text: "" } => "nothing",
            Scalar scalar => $"'{Violation.Shorten(scalar.Text)}'",
            Sequence => "a list",
            Argument argument => argument.Content.Description,
            _ => "a mapping",
        };
}
