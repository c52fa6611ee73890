using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The paths of a sweep's image folders, whether the sweep has one folder or searches several.</summary>
public static class DatasetFields
{
    public const string Path = "dataset.path";

    public const string Flip = "dataset.flip";

    public static bool IsUpload(string path) => UploadName.Split(path).Sha256 is not null;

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
