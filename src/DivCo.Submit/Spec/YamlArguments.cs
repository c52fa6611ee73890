using System.Text.RegularExpressions;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Submit.Spec;

/// <summary>Reader for the arguments of a step, fixed or searched. It reverses <see cref="ArgumentValue.Format"/>.</summary>
internal static partial class YamlArguments
{
    /// <summary>Wraps each argument of a sweep file in a <see cref="YamlTree.Argument"/>.</summary>
    public static YamlTree MarkArguments(this YamlTree file) => Mark(file, []);

    /// <summary>Returns an <see cref="ArgumentValue"/>, which is only of use if there was no error.</summary>
    /// <param name="refuse">Gets the place, the path and the description of each error.</param>
    public static Value Read(YamlTree tree, string path, Action<Place, string, string> refuse)
    {
        switch (tree)
        {
            case YamlTree.Sequence list:
                var items = list.Items.Select((item, index) => Read(item, $"{path}[{index}]", refuse));
                return list.IsTuple ? ArgumentValue.ForTuple(items) : Value.ForList([.. items]);
            case YamlTree.Mapping mapping:
                return ArgumentValue.ForDictionary(
                    from entry in mapping.Entries
                    let below = $"{path}.{Violation.Shorten(entry.Key.Text)}"
                    select (ReadScalar(entry.Key), Read(entry.Value, below, refuse))
                );
            default:
                var scalar = (YamlTree.Scalar)tree;
                if (scalar.IsUnquoted && FindOtherMeaning(scalar.Text) is { } meant)
                {
                    refuse(tree.Place, path, $"{tree.Description} is ambiguous; write {meant}, or a string in quotes");
                }

                return ReadScalar(scalar);
        }
    }

    private static YamlTree Mark(YamlTree tree, string[] path) =>
        (path, tree) switch
        {
            (["spec", "trial", ArgumentValue.Group, _], _) => new YamlTree.Argument(tree),
            (["spec", "parameters", var name, "values" or "initial"], YamlTree.Sequence list)
                when ArgumentValue.IsAt(name) => list with
            {
                Items = [.. list.Items.Select(item => new YamlTree.Argument(item))],
            },
            (_, YamlTree.Mapping mapping) => mapping with
            {
                Entries = [.. mapping.Entries.Select(one => (one.Key, Mark(one.Value, [.. path, one.Key.Text])))],
            },
            _ => tree,
        };

    private static Value ReadScalar(YamlTree.Scalar scalar) =>
        scalar switch
        {
            { IsUnquoted: false } => Value.ForString(scalar.Text),
            _ when scalar.IsNull() => Value.ForNull(),
            _ when YamlValue.ParseBoolean(scalar.Text) is { } truth => Value.ForBool(truth),
            _ => ArgumentValue.ParseNumber(scalar.Text) ?? Value.ForString(scalar.Text),
        };

    /// <summary>Returns our spelling of what Python or YAML 1.1 would read in an unquoted text. Null if all read the same.</summary>
    private static string? FindOtherMeaning(string text) =>
        text switch
        {
            "None" => "null",
            "inf" or "-inf" or "Infinity" or "-Infinity" => ".inf or -.inf",
            "nan" or "NaN" => ".nan",
            ['(', ..] => $"a tuple as {ArgumentValue.TupleTag} [1, 2]",
            _ when text.ToLowerInvariant() is "yes" or "no" or "on" or "off" => "true or false",
            _ when OtherIntegerPattern().IsMatch(text) => "a decimal number without leading zeros or underscores",
            _ => null,
        };

    [GeneratedRegex(@"\A[-+]?(0x[0-9a-fA-F]+|0[ob]?[0-9]+|[0-9]+(_[0-9]+)+)\z")]
    private static partial Regex OtherIntegerPattern();
}
