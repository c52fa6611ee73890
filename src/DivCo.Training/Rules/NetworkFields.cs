using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Rules;

/// <summary>
/// Fields that name networks exported from PyTorch, or a step. In a sweep file, such a field contains the path of the network's file. On a cluster, it
/// contains an <see cref="UploadName"/>, or only the SHA-256 of the file.
/// </summary>
public static class NetworkFields
{
    /// <summary>Maximum size of a network's file in bytes: enough for a billion weights.</summary>
    public const long MaxFileBytes = 4L << 30;

    /// <summary>Value with which an evaluation uses the built-in features instead of an exported network.</summary>
    public const string BuiltIn = "auto";

    private static readonly string[] _paths =
    [
        StepFields.Path,
        "model.generator",
        "model.discriminator",
        "model.encoder",
        "evaluation.features",
        "evaluation.perceptual",
        "metrics.NAME.file",
    ];

    /// <summary>Returns every network that a spec names, as a fixed or a searched value, with the path of its field.</summary>
    public static IEnumerable<(string Field, string Value)> ValuesIn(SweepSpec spec)
    {
        List<(string Field, string Value)> values = [];
        Replace(spec, (field, value) =>
        {
            values.Add((field, value));
            return value;
        });
        return values;
    }

    /// <summary>Returns a copy of a spec in which <paramref name="other"/> replaces each value of these fields.</summary>
    public static SweepSpec ReplaceValues(SweepSpec spec, Func<string, string> other) =>
        Replace(spec, (_, value) => other(value));

    /// <summary>Returns true if a field of a spec names a network, such as <c>parameters.model.generator.values[0]</c>.</summary>
    public static bool Contains(string field) =>
        Regex.Replace(field, @"\.values(\[\d+\])?$", "").Split('.', 2) is ["trial" or "parameters", var path]
        && _paths.Contains(ParameterPath.Declared(path));

    /// <summary>Returns true if a spec only evaluates with a network, so that no gradient ever passes through it.</summary>
    public static bool OnlyEvaluates(SweepSpec spec, string value) =>
        ValuesIn(spec)
            .Where(one => one.Value == value)
            .All(one => one.Field.Split('.')[1] is "evaluation" or "metrics");

    /// <summary>Returns true if a value names a file on a cluster, and isn't a path.</summary>
    public static bool IsUpload(string value) => UploadName.IsHash(HashOf(value));

    /// <summary>Returns the SHA-256 of a file on a cluster. Returns any other value unchanged.</summary>
    public static string HashOf(string value) => UploadName.Split(value).Sha256 ?? value;

    /// <summary>Returns the name of a file, with as many of its folders as it needs to differ from the other files of a sweep.</summary>
    public static string ChooseName(string path, IReadOnlyCollection<string> all)
    {
        var parts = path.Split('/');
        return Enumerable
            .Range(1, parts.Length)
            .Select(count => string.Join('/', parts[^count..]))
            .FirstOrDefault(
                name => !all.Any(other => other != path && other.EndsWith($"/{name}", StringComparison.Ordinal)),
                path
            );
    }

    /// <summary>Returns true if a value of a field of <c>evaluation</c> names an exported network, and not the built-in features.</summary>
    public static bool IsEvaluationNetwork(string value) =>
        IsUpload(value) || value.EndsWith(".pt2", StringComparison.Ordinal);

    /// <summary>The rule of a field of <c>evaluation</c> that allows a network.</summary>
    internal static FieldRule EvaluationRule =>
        new FieldRule.Text(
            $@"^({BuiltIn}|[0-9a-f]{{64}}|[^\x00-\x1f]{{1,1020}}\.pt2(@sha256:[0-9a-f]{{64}})?)$",
            $"{BuiltIn}, or the path of a .pt2 file"
        );

    /// <inheritdoc cref="ReplaceValues"/>
    /// <param name="other">Gets a field and its network, and returns the new value.</param>
    public static SweepSpec Replace(SweepSpec spec, Func<string, string, string> other)
    {
        var copy = spec.Clone();
        foreach (var path in PathsIn(spec))
        {
            if (copy.Trial is not null && ParameterPath.Get(copy.Trial, path) is string file && IsNetwork(path, file))
            {
                ParameterPath.Set(copy.Trial, path, other($"trial.{path}", file));
            }

            // Other rules reject values that aren't texts.
            foreach (var (i, value) in copy.Parameters.GetValueOrDefault(path)?.Values.Index() ?? [])
            {
                if (value.HasStringValue && IsNetwork(path, value.StringValue))
                {
                    value.StringValue = other($"parameters.{path}.values[{i}]", value.StringValue);
                }
            }
        }

        return copy;
    }

    private static IEnumerable<string> PathsIn(SweepSpec spec) =>
        _paths.SelectMany(declared => ParameterPath.In(spec).Where(path => ParameterPath.Declared(path) == declared));

    private static bool IsNetwork(string path, string value) =>
        !path.StartsWith("evaluation.", StringComparison.Ordinal) || IsEvaluationNetwork(value);
}
