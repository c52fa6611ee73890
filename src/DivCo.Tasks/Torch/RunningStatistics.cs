namespace DivCo.Tasks.Torch;

/// <summary>The buffers of a network, such as the running statistics of batch norm. They have no gradient, but each update changes them.</summary>
/// <param name="Calls">Number of calls of the network in each shard. The statistics of these calls are averaged.</param>
internal sealed record RunningStatistics(FlatTensors Tensors, int Calls)
{
    /// <summary>Returns a list with the statistics, or an empty list for a network without any.</summary>
    public static IReadOnlyList<RunningStatistics> CreateList(FlatTensors? tensors, int calls) =>
        tensors is null ? [] : [new RunningStatistics(tensors, calls)];
}
