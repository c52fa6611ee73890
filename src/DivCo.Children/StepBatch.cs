using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Gan.Paired;
using DivCo.Training.Gan.Unpaired;
using DivCo.Training.Python;
using DivCo.Training.Settings;

namespace DivCo.Training.Offline;

/// <summary>The rows of one step, with their random crops and transforms, in a file for <c>Trial.batch</c>. They don't depend on any weights.</summary>
/// <param name="Names">The name of each row, such as its file.</param>
/// <param name="Shards">The tensors of each shard in the file. Null if the file comes from <c>torch.save</c>, with a list of the shards.</param>
public sealed record StepBatch(IReadOnlyList<string> Names, IReadOnlyList<IReadOnlyList<TensorEntry>>? Shards);
