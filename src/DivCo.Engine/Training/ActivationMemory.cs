namespace DivCo.Engine.Training;

/// <summary>
/// The activations that a rank (worker) keeps in memory between the forward and the backward pass. The choice affects time and memory, but never the
/// trained weights.
/// </summary>
public enum ActivationMemory
{
    /// <summary>The autograd graphs of all shards of the rank.</summary>
    AllShards,

    /// <summary>
    /// The autograd graph of one shard at a time. Each shard's forward pass is repeated for its backward pass, once the gradient of the loss with
    /// respect to the shard's outputs is known.
    /// </summary>
    OneShard,
}
