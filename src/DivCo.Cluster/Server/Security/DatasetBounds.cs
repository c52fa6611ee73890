using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Server;

/// <summary>
/// Rules for the files on the server that a sweep may read as images. Only the user who runs the server may use files outside the server's
/// folder of data sets.
/// </summary>
internal static class DatasetBounds
{
    private const string Field = "dataset.path",
        Anywhere = "/data";

    /// <param name="isOwner">
    /// True if the spec comes from the user who runs the server, on the same machine. That user may read everything that the server can read.
    /// </param>
    public static IEnumerable<Violation> Check(SweepSpec spec, bool isOwner)
    {
        string?[] paths =
        [
            ParameterPath.Get(spec.Trial, Field) as string,
            .. spec.Parameters.GetValueOrDefault(Field)?.Values.Select(value => value.StringValue) ?? [],
        ];
        return isOwner
            ? []
            : from path in paths.Distinct()
            where !string.IsNullOrEmpty(path) && !IsBelow(path)
            select new Violation(
                spec.Parameters.ContainsKey(Field) ? $"parameters.{Field}" : $"trial.{Field}",
                $"'{path}' is outside the server's folder of data sets, and only the user who runs the server may read other files; "
                    + "put the images into the folder that --datasets names, and give their path relative to it"
            );
    }

    private static bool IsBelow(string path) =>
        !Path.IsPathRooted(path)
        && !path.Contains('\0')
        && Path.GetFullPath(path, Anywhere).StartsWith(Anywhere + "/", StringComparison.Ordinal);
}
