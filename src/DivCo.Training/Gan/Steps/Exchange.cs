using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// A point of a step at which the ranks communicate. The host takes part, so a CUDA graph can't contain it. It can be run again, for another update,
/// as long as its tensors aren't disposed.
/// </summary>
/// <param name="Sent">The tensors that it reads.</param>
/// <param name="Received">The tensors that it overwrites.</param>
/// <param name="Run">Communicates. The argument is the number of the update in the trial, which identifies its collectives.</param>
internal sealed record Exchange(Tensor[] Sent, Tensor[] Received, Action<long> Run);
