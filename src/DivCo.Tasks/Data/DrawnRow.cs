namespace DivCo.Tasks.Data;

/// <summary>A row that a batch has drawn. Its batch and its position select its crop and its mirroring.</summary>
/// <param name="Batch">Number of the batch, counted from 0 over the whole trial.</param>
/// <param name="Position">Position in the whole batch, over all shards.</param>
/// <param name="Indexes">Its index in each stream of the data set.</param>
internal sealed record DrawnRow(int Batch, int Position, IReadOnlyList<int> Indexes);
