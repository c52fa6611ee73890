namespace DivCo.Cluster.ChildProcesses;

/// <summary>A problem with a network of a sweep.</summary>
/// <param name="Field">The field that names the network's file.</param>
/// <param name="IsError">True if the sweep can't be trained.</param>
internal sealed record NetworkFinding(string Field, string Message, bool IsError)
{
    /// <summary>True for a warning that a part of the comparison was left out.</summary>
    public bool IsOmission { get; init; }

    public static NetworkFinding NotTriedOnGpu(string reason) =>
        new("trial.model", $"the networks were not tried on a GPU: {reason}", IsError: false) { IsOmission = true };
}
