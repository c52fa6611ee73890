using DivCo.Protocol.V1;

namespace DivCo.Cluster.Results;

/// <summary>One sweep's part of a list. A sweep that can't be read only has a warning, so that it hides no others.</summary>
internal sealed record ListedSweep(Sweep? Sweep, string? Warning = null)
{
    /// <param name="reason">Null if there is no such sweep.</param>
    public static ListedSweep Skip(string id, string? reason) =>
        new(null, reason is null ? null : $"skipping {id}: {reason}");
}
