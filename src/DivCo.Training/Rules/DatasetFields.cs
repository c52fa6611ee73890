using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Rules;

/// <summary>The paths of a sweep's image folders, whether the sweep has one folder or searches several.</summary>
public static class DatasetFields
{
    public const string Path = "dataset.path";

    private const string Separator = "@sha256:";

    /// <summary>Returns the path of images that a client has sent.</summary>
    /// <param name="origin">The path on the client. It's only a name: servers never open it.</param>
    /// <param name="sha256">Hash of the list of packs.</param>
    public static string NameUpload(string origin, string sha256) => origin + Separator + sha256;

    /// <summary>Reverses <see cref="NameUpload"/>. For other paths, returns the path and null.</summary>
    public static (string Origin, string? Sha256) SplitUpload(string path) =>
        path.LastIndexOf(Separator, StringComparison.Ordinal) is >= 0 and var at
        && path[(at + Separator.Length)..] is var sha256
        && NetworkFields.IsHash(sha256)
            ? (path[..at], sha256)
            : (path, null);

    public static bool IsUpload(string path) => SplitUpload(path).Sha256 is not null;

    /// <summary>Lists the paths in their order, each with the field that holds it.</summary>
    public static IReadOnlyList<(string Field, string Path)> PathsIn(SweepSpec spec)
    {
        List<(string Field, string Path)> paths = [];
        Replace(spec.Clone(), (field, path) =>
        {
            paths.Add((field, path));
            return path;
        });
        return paths;
    }

    /// <summary>Changes the paths in a spec.</summary>
    /// <param name="replace">Gets a field and its path, and returns the new path.</param>
    public static void Replace(SweepSpec spec, Func<string, string, string> replace)
    {
        if (spec.Trial?.Dataset is { HasPath: true } dataset)
        {
            dataset.Path = replace($"trial.{Path}", dataset.Path);
        }

        foreach (var (i, value) in spec.Parameters.GetValueOrDefault(Path)?.Values.Index() ?? [])
        {
            if (value.KindCase == Value.KindOneofCase.StringValue)
            {
                value.StringValue = replace($"parameters.{Path}.values[{i}]", value.StringValue);
            }
        }
    }
}
