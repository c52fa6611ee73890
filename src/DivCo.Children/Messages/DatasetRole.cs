using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The messages about a step's Dataset. <c>divco/_child/handlers/dataset.py</c> answers them.</summary>
public static class DatasetRole
{
    /// <summary>Returns consecutive batches of the user's <c>batch_sampler</c>. They depend only on the trial's seed and their numbers.</summary>
    /// <param name="First">Counted from 0, through all epochs.</param>
    public sealed record ListBatches(long First, int Count) : ChildRequest<List<DatasetBatch>>;

    /// <summary>Saves a list of batches with <c>torch.save</c>. Returns the names of their rows.</summary>
    public sealed record WriteBatches(SafeFileHandle File, IReadOnlyList<DatasetBatch> Batches)
        : ChildRequest<List<string>>;

    /// <summary>Returns the names of the rows in some batches. Reads rows only while there is time.</summary>
    public sealed record NameRows(IReadOnlyList<DatasetBatch> Batches, double Seconds) : ChildRequest<List<string>>;
}
