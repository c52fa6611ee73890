using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Server;

/// <summary>
/// Rules for the files on the server that a sweep may read as images. Only the user who runs the server may use files outside the server's
/// folder of data sets.
/// </summary>
internal static class DatasetBounds
{
    /// <param name="isOwner">
    /// True if the spec comes from the user who runs the server, on the same machine. That user may read everything that the server can read.
    /// </param>
    public static IEnumerable<Violation> Check(SweepSpec spec, bool isOwner) =>
        from one in DatasetFields.PathsIn(spec).DistinctBy(one => one.Path)
        where !isOwner && one.Path != "" && !FolderBounds.IsBelow(one.Path) && !DatasetFields.IsUpload(one.Path)
        select new Violation(
            spec.Parameters.ContainsKey(DatasetFields.Path) ? $"parameters.{DatasetFields.Path}" : one.Field,
            $"'{one.Path}' is outside the server's folder of data sets, and only the user who runs the server may read other files; "
                + "run divco submit on a machine that has the images, or put them into the folder that --datasets names, and give their path relative to it"
        );
}
