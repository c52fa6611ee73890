using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;

namespace DivCo.Submit.Spec;

/// <summary>
/// Paths of image folders in a sweep file. The paths may be relative to the sweep file, so divco resolves them before it sends them to servers.
/// </summary>
internal static class DatasetPaths
{
    /// <summary>
    /// Makes the paths of folders next to the sweep file absolute. Other relative paths stay as they are, because servers look for them in
    /// DIVCO_DATA.
    /// </summary>
    /// <param name="findFolder">Returns the folder to which the path in a field is relative.</param>
    /// <returns>A warning for each folder that is both next to the sweep file and in DIVCO_DATA.</returns>
    public static IReadOnlyList<Violation> Resolve(SweepSpec spec, Func<string, string> findFolder)
    {
        List<Violation> warnings = [];
        DatasetFields.Replace(spec, (field, path) =>
        {
            var resolved = Resolve(path, findFolder(field));
            if (resolved != path && FindInDataRoot(path) is { } other)
            {
                warnings.Add(
                    new(
                        field,
                        $"'{path}' means {resolved}, next to the sweep file; to use {other} in DIVCO_DATA instead, write its full path"
                    )
                );
            }

            return resolved;
        });
        return warnings;
    }

    /// <summary>Returns an error for each image folder of a sweep that this machine doesn't have.</summary>
    public static IEnumerable<Violation> FindMissing(SweepSpec spec)
    {
        var names = spec.Parameters.TryGetValue("dataset.name", out var drawn) ? drawn.Values : [];
        if (
            spec.Trial?.Dataset?.Name != KnownDataset.ImageFolder
            && !names.Any(name => name.StringValue == KnownDataset.ImageFolder)
        )
        {
            yield break;
        }

        foreach (
            var (field, path) in DatasetFields
                .PathsIn(spec)
                .Where(one => !string.IsNullOrWhiteSpace(one.Path) && !Exists(one.Path))
        )
        {
            yield return new Violation(
                field,
                $"there is no folder '{Violation.Shorten(path)}' next to the sweep file or in DIVCO_DATA{UserPath.ExplainMissing(path)}; put the images there or correct the path"
            );
        }
    }

    /// <summary>Returns whether an image folder exists on this machine.</summary>
    /// <param name="path">A path that <see cref="Resolve(SweepSpec, Func{string, string})"/> has resolved.</param>
    public static bool Exists(string path) =>
        Path.IsPathRooted(path) ? ImageFolder.Exists(path) : FindInDataRoot(path) is not null;

    private static string Resolve(string path, string folder)
    {
        if (string.IsNullOrWhiteSpace(path) || path.Contains('\0'))
        {
            return path;
        }

        var typed = UserPath.Expand(path);

        // Try the path as it's written first: a folder may really be called ~ or $HOME.
        return Find(path, folder)
            ?? Find(typed, folder)
            ?? (typed.Split('/').Contains("..") ? Path.GetFullPath(typed, folder) : typed);
    }

    /// <summary>Returns the path by which servers on this machine find a folder. Null if the folder doesn't exist.</summary>
    private static string? Find(string path, string folder)
    {
        var beside = Path.GetFullPath(path, folder);
        if (!Path.IsPathRooted(path) && ImageFolder.Exists(beside) && beside != FindInDataRoot(path))
        {
            return beside;
        }

        return Exists(path) ? path : null;
    }

    /// <summary>Returns the full path of a folder in DIVCO_DATA. Null if the folder doesn't exist.</summary>
    private static string? FindInDataRoot(string path) =>
        Environment.GetEnvironmentVariable("DIVCO_DATA") is { Length: > 0 } root
        && ImageFolder.Exists(Path.Combine(root, path))
            ? Path.GetFullPath(Path.Combine(root, path))
            : null;
}
