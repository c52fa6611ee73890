using static TorchSharp.torch;

namespace DivCo.Training.Torch;

/// <summary>
/// The buffers and random numbers for one call of a network. Buffers are the state that a network has in addition to its parameters, such as the
/// running statistics of batch norm.
/// </summary>
/// <param name="Kept">The buffers after the last update. The call doesn't change them. Null if the network has none.</param>
/// <param name="Result">
/// In training, the call writes here what the next update adds to the buffers: the statistics of the batch, or a difference.
/// <see cref="TensorSpec.Update"/> determines which of the two. Null in evaluation, or if the network has no buffers.
/// </param>
/// <param name="Masks">The random numbers of each layer with dropout or noise. Null in evaluation, or if there are none.</param>
/// <param name="Latents">In evaluation, the latents in host memory, which determine the noise. Null to give all rows the same noise.</param>
internal readonly record struct CallBuffers(
    FlatTensors? Kept,
    FlatTensors? Result,
    Tensor[]? Masks = null,
    Tensor? Latents = null
);
