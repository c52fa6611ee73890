using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The messages about the examples of a step. All shards must get them together. <c>divco/_child/handlers/dataset.py</c> answers them.</summary>
public static class DatasetRole
{
    /// <summary>Makes the child keep the batches of its latest steps from now on, for the search for a NaN's cause.</summary>
    public sealed record KeepBatches : ChildRequest;

    /// <summary>Saves the shard's next batch with <c>torch.save</c>. Returns the names of its rows.</summary>
    /// <param name="Step">Number of completed steps.</param>
    public sealed record WriteBatch(SafeFileHandle File, int Step) : ChildRequest<List<string>>;

    /// <summary>Returns the names of the rows in the shard's batch of a step. Empty if the child hasn't kept that batch.</summary>
    /// <param name="Step">Number of steps that were complete before that batch.</param>
    /// <param name="Present">Number of completed steps.</param>
    public sealed record NameRows(int Step, int Present) : ChildRequest<List<string>>;
}
