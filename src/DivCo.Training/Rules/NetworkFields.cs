using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Rules;

/// <summary>
/// Fields that name networks exported from PyTorch. In a sweep file, such a field contains the path of the network's file. On a cluster, it
/// contains the SHA-256 of that file.
/// </summary>
public static class NetworkFields
{
    /// <summary>Maximum size of a network's file in bytes: enough for a billion weights.</summary>
    public const long MaxFileBytes = 4L << 30;

    private const int HashDigits = 64;

    private static readonly string[] _paths =
    [
        "model.generator",
        "model.discriminator",
        "model.encoder",
        "evaluation.features",
        "evaluation.perceptual",
        "losses.NAME.file",
        "metrics.NAME.file",
    ];

    /// <summary>Returns every network that a spec names, as a fixed or a searched value, with the path of its field.</summary>
    public static IEnumerable<(string Field, string Value)> ValuesIn(SweepSpec spec)
    {
        foreach (var path in PathsIn(spec))
        {
            if (
                spec.Trial is not null
                && ParameterPath.Get(spec.Trial, path) is string fixedValue
                && IsNetwork(path, fixedValue)
            )
            {
                yield return ($"trial.{path}", fixedValue);
            }

            if (spec.Parameters.TryGetValue(path, out var parameter))
            {
                for (var i = 0; i < parameter.Values.Count; i++)
                {
                    // Other rules reject values that aren't texts.
                    if (
                        parameter.Values[i].KindCase != Value.KindOneofCase.StringValue
                        || !IsNetwork(path, parameter.Values[i].StringValue)
                    )
                    {
                        continue;
                    }

                    yield return ($"parameters.{path}.values[{i}]", parameter.Values[i].StringValue);
                }
            }
        }
    }

    /// <summary>Returns a copy of a spec in which <paramref name="other"/> replaces each value of these fields.</summary>
    public static SweepSpec ReplaceValues(SweepSpec spec, Func<string, string> other)
    {
        var copy = spec.Clone();
        foreach (var path in PathsIn(spec))
        {
            if (
                copy.Trial is not null
                && ParameterPath.Get(copy.Trial, path) is string fixedValue
                && IsNetwork(path, fixedValue)
            )
            {
                ParameterPath.Set(copy.Trial, path, other(fixedValue));
            }

            if (copy.Parameters.TryGetValue(path, out var parameter))
            {
                Value[] values =
                [
                    .. parameter.Values.Select(value =>
                        value.KindCase == Value.KindOneofCase.StringValue && IsNetwork(path, value.StringValue)
                            ? Value.ForString(other(value.StringValue))
                            : value
                    ),
                ];
                parameter.Values.Clear();
                parameter.Values.Add(values);
            }
        }

        return copy;
    }

    /// <summary>Returns true if a field of a spec names a network, such as <c>parameters.model.generator.values[0]</c>.</summary>
    public static bool Contains(string field) =>
        Regex.Replace(field, @"\.values(\[\d+\])?$", "").Split('.', 2) is ["trial" or "parameters", var path]
        && _paths.Contains(ParameterPath.Declared(path));

    /// <summary>Returns true if a value is a file's SHA-256, not its path.</summary>
    public static bool IsHash(string value) => value.Length == HashDigits && value.All(char.IsAsciiHexDigitLower);

    /// <summary>Returns true if a value of a field of <c>evaluation</c> names an exported network, and isn't a word such as <c>classifier</c>.</summary>
    public static bool IsEvaluationNetwork(string value) =>
        IsHash(value) || value.EndsWith(".pt2", StringComparison.Ordinal);

    /// <summary>Returns the rule of a field of <c>evaluation</c>, which allows a network or one of some words.</summary>
    internal static FieldRule EvaluationRule(params string[] words) =>
        new FieldRule.Text(
            $@"^({string.Join('|', words)}|[0-9a-f]{{{HashDigits}}}|[^\x00-\x1f]{{1,1020}}\.pt2)$",
            $"{string.Join(", ", words)}, or the path of a .pt2 file"
        );

    private static IEnumerable<string> PathsIn(SweepSpec spec) =>
        _paths.SelectMany(declared => ParameterPath.In(spec).Where(path => ParameterPath.Declared(path) == declared));

    private static bool IsNetwork(string path, string value) =>
        !path.StartsWith("evaluation.", StringComparison.Ordinal) || IsEvaluationNetwork(value);
}
