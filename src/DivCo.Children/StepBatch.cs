namespace DivCo.Children;

/// <summary>The rows of one step, with their random crops and transforms, in a file for <c>Trial.batch</c>.</summary>
/// <param name="Names">The name of each row, such as its file.</param>
/// <param name="Shards">The tensors of each shard in the file. Null if the file has a result of <c>torch.save</c> for each shard, after its length.</param>
public sealed record StepBatch(IReadOnlyList<string> Names, IReadOnlyList<IReadOnlyList<TensorEntry>>? Shards);
