namespace DivCo.Training.Tasks.OwnStep;

internal enum TensorRole
{
    /// <summary>A weight that an optimizer changes.</summary>
    Trained,

    /// <summary>A buffer that gets the mean of the shards' values.</summary>
    Averaged,

    /// <summary>A buffer that gets the changes of all shards.</summary>
    Summed,

    /// <summary>A buffer of which each shard has its own copy.</summary>
    PerShard,

    /// <summary>A tensor that nothing changes. It's only in the step's file, not in checkpoints.</summary>
    Constant,
}
