using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Fields that name a PyTorch module which a cluster must get: a Python step, a metric, or a network for features. In a sweep file, such a field
/// names the user's code, as in <c>train.py:main</c>, or a file of weights. On a cluster, it contains an <see cref="UploadName"/>.
/// </summary>
public static class UploadFields
{
    /// <summary>Maximum size of a module's file in bytes: enough for a billion weights.</summary>
    public const long MaxFileBytes = 4L << 30;

    /// <summary>The ending of a stored bundle with the user's code.</summary>
    public const string BundleEnding = ".bundle";

    /// <summary>The ending of a file that <c>divco.features</c> has written. It has only the weights of one of our networks.</summary>
    public const string WeightsEnding = ".safetensors";

    /// <summary>Value with which an evaluation uses the built-in features.</summary>
    public const string BuiltIn = "auto";

    private static readonly string[] _paths =
    [
        PythonStepFields.Path,
        "evaluation.features",
        "evaluation.perceptual",
        "metrics.NAME",
    ];

    /// <summary>The metrics that every server has. They need no upload, and no permission to run code.</summary>
    public static IReadOnlyList<string> BuiltInMetrics { get; } = ["divco.metrics:PSNR", "divco.metrics:SSIM"];

    /// <summary>Returns every module that a spec names, as a fixed or a searched value, with the path of its field.</summary>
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

    /// <summary>Returns those of <see cref="ValuesIn"/> that are the user's code.</summary>
    public static IEnumerable<(string Field, string Value)> ListCode(SweepSpec spec) =>
        ValuesIn(spec).Where(one => IsCode(one.Field, one.Value));

    /// <summary>Returns true for the user's code. Only an evaluation takes weights, so no name can make a step pass for them.</summary>
    /// <param name="field">A field of <see cref="ValuesIn"/>.</param>
    public static bool IsCode(string field, string value) => field.Split('.')[1] != "evaluation" || !IsWeights(value);

    /// <summary>Returns true if a value or a path has the <see cref="WeightsEnding"/>. No child ever runs such a file as a metric or for features.</summary>
    public static bool IsWeights(string value) =>
        UploadName.Split(value).Name.EndsWith(WeightsEnding, StringComparison.Ordinal);

    /// <summary>Returns the name under which a cluster stores a value's file. It's only valid if <see cref="IsUpload"/> is true.</summary>
    public static string GetFileName(string value) => HashOf(value) + (IsWeights(value) ? WeightsEnding : BundleEnding);

    /// <summary>Returns a copy of a spec in which <paramref name="other"/> replaces each value of these fields.</summary>
    public static SweepSpec ReplaceValues(SweepSpec spec, Func<string, string> other) =>
        Replace(spec, (_, value) => other(value));

    /// <summary>Returns true if a field of a spec names a module, such as <c>parameters.module.values[0]</c>.</summary>
    public static bool Contains(string field) =>
        Regex.Replace(field, @"\.values(\[\d+\])?$", "").Split('.', 2) is ["trial" or "parameters", var path]
        && _paths.Contains(ParameterPath.Declared(path));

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

    /// <summary>The rule of a field of <c>evaluation</c> that names a network.</summary>
    internal static FieldRule EvaluationRule =>
        new FieldRule.Text(
            $@"^({BuiltIn}|[^\x00-\x1f]{{1,1020}}(\{WeightsEnding}|:[\w.]{{1,200}}))$",
            $"{BuiltIn}, a {WeightsEnding} file from python -m divco.features, or a module such as networks.py:Features"
        );

    /// <inheritdoc cref="ReplaceValues"/>
    /// <param name="other">Gets a field and its value, and returns the new value.</param>
    public static SweepSpec Replace(SweepSpec spec, Func<string, string, string> other)
    {
        var copy = spec.Clone();
        foreach (var path in PathsIn(spec))
        {
            if (copy.Trial is not null && ParameterPath.Get(copy.Trial, path) is string file && NamesFile(path, file))
            {
                ParameterPath.Set(copy.Trial, path, other($"trial.{path}", file));
            }

            // Other rules reject values that aren't texts.
            foreach (var (i, value) in copy.Parameters.GetValueOrDefault(path)?.Values.Index() ?? [])
            {
                if (value.HasStringValue && NamesFile(path, value.StringValue))
                {
                    value.StringValue = other($"parameters.{path}.values[{i}]", value.StringValue);
                }
            }
        }

        return copy;
    }

    private static IEnumerable<string> PathsIn(SweepSpec spec) =>
        _paths.SelectMany(declared => ParameterPath.In(spec).Where(path => ParameterPath.Declared(path) == declared));

    /// <summary>Values that break the rule of an evaluation's field are left to that rule.</summary>
    private static bool NamesFile(string path, string value) =>
        path.Split('.')[0] switch
        {
            "evaluation" => IsWeights(value) || value.Contains(':', StringComparison.Ordinal) || IsUpload(value),
            "metrics" => !BuiltInMetrics.Contains(value),
            _ => true,
        };
}
