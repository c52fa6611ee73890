namespace DivCo.Children;

/// <summary>The rows of one step, with their random crops and transforms, in a file for <c>Trial.batch</c>. They don't depend on any weights.</summary>
/// <param name="Names">The name of each row, such as its file.</param>
/// <param name="Shards">The tensors of each shard in the file. Null if the file comes from <c>torch.save</c>, with a list of the shards.</param>
public sealed record StepBatch(IReadOnlyList<string> Names, IReadOnlyList<IReadOnlyList<TensorEntry>>? Shards);
