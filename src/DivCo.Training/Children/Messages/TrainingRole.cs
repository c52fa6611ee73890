using System.Text.Json.Serialization;

namespace DivCo.Training.Children;

/// <summary>The messages that train a step. <c>divco/_child/handlers/training.py</c> answers them.</summary>
internal static class TrainingRole
{
    /// <summary>Adds up this worker's shards of an update, and leaves the sum of each node in a slot. The state stays the same.</summary>
    /// <param name="Step">Number of completed steps.</param>
    /// <param name="Batches">The micro-batches of each shard, by its number.</param>
    /// <param name="Later">The batches of the following steps, for the loaders. Null if an earlier message had them.</param>
    /// <param name="Shares">True if other workers need the losses and sums. On the direct route, the sums stay on the device.</param>
    public sealed record Compute(
        int Step,
        string Update,
        IReadOnlyList<SumOrder> Nodes,
        IReadOnlyDictionary<int, IReadOnlyList<TrainingBatch>> Batches,
        IReadOnlyList<DatasetBatch>? Later,
        bool Shares
    ) : ChildRequest<ShardResults>, IReplayed;

    /// <summary>Applies or skips the computed update, whose total is in slot 0.</summary>
    /// <param name="Unreached">Positions of the update's weights for which no shard had a gradient.</param>
    /// <param name="Rates">The learning rate of each network.</param>
    /// <param name="Decays">The share of its average that each network keeps. Null unless the update is the last of its step.</param>
    /// <param name="Changes">The offsets of other workers' changes in <see cref="SetupRole.Configure.ChangesFile"/>.</param>
    public sealed record Apply(
        IReadOnlyList<int> Unreached,
        IReadOnlyDictionary<string, double> Rates,
        IReadOnlyDictionary<string, double>? Decays,
        bool Shares,
        IReadOnlyList<long> Changes
    ) : ChildRequest<AppliedUpdate>, IReplayed;

    /// <summary>Returns the records that a GPU has kept since the last call, oldest first.</summary>
    public sealed record ReadRecords : ChildRequest<List<ChildRecord>>;

    /// <summary>Gives the child the <see cref="RouteRole"/> until <see cref="CloseRoute"/>. Starts the task in which rank 0 creates its invitation.</summary>
    public sealed record OpenRoute(RouteMembership Membership) : ChildRequest;

    /// <summary>Starts the route's task that adds up the computed update with the other ranks.</summary>
    public sealed record Exchange : ChildRequest;

    /// <summary>Abandons the route, if the child has one.</summary>
    public sealed record CloseRoute : ChildRequest;
}

/// <summary>The rows of one micro-batch. Without accumulation, that's a whole shard.</summary>
[JsonDerivedType(typeof(ServedBatch))]
[JsonDerivedType(typeof(DatasetBatch))]
internal abstract record TrainingBatch;

/// <summary>Rows that the server has read into <see cref="SetupRole.Configure.BatchesFile"/>.</summary>
internal sealed record ServedBatch(IReadOnlyList<TensorEntry> Tensors) : TrainingBatch;

/// <summary>Rows of the step's own Dataset.</summary>
/// <param name="Indexes">The index of each row: a number, or any JSON value that a <c>batch_sampler</c> has given.</param>
/// <param name="Draws">The number of each row's draw, which selects its random transforms.</param>
/// <param name="Epoch">For the Dataset's <c>set_epoch</c>.</param>
internal sealed record DatasetBatch(IReadOnlyList<object> Indexes, IReadOnlyList<long> Draws, long Epoch)
    : TrainingBatch;

/// <param name="Unreached">Positions of the update's weights for which no shard of the rank had a gradient.</param>
/// <param name="Losses">The losses of each micro-batch. Null if the child keeps them.</param>
/// <param name="DataSeconds">Time that the child has waited for rows.</param>
/// <param name="ChangedBytes">Length of the changes that the child has left at the start of <see cref="SetupRole.Configure.ChangesFile"/>.</param>
internal sealed record ShardResults(int[] Unreached, List<ShardLosses>? Losses, double DataSeconds, long ChangedBytes)
{
    public TimeSpan ReadDataWait() => TimeSpan.FromSeconds(DataSeconds is > 0 and < 1e9 ? DataSeconds : 0);
}

/// <param name="Curves">The loss and the terms of one micro-batch, by the names of their curves.</param>
/// <param name="Count">The number of things, such as tokens, that they are the means of. 1 unless the update states it.</param>
internal sealed record ShardLosses(Dictionary<string, double> Curves, double Count);

/// <param name="Record">Null if the numbers stay on a GPU until <see cref="TrainingRole.ReadRecords"/>.</param>
internal sealed record AppliedUpdate(ChildRecord? Record);

/// <summary>The numbers that a child reports for an update that it has applied or skipped.</summary>
/// <param name="HasOverflowed">True if the skip has only lowered the loss scale.</param>
/// <param name="Losses">The losses of each of the child's micro-batches.</param>
/// <param name="Norms">The gradient norm of each network.</param>
/// <param name="Rates">The learning rate of each network that has an optimizer.</param>
/// <param name="LossScale">Null unless the precision is fp16, or an iteration has used a scaler.</param>
internal sealed record ChildRecord(
    bool HasBadGradient,
    bool HasBadBuffers,
    bool HasOverflowed,
    IReadOnlyList<ShardLosses> Losses,
    IReadOnlyDictionary<string, double> Norms,
    IReadOnlyDictionary<string, double> Rates,
    double? LossScale
)
{
    /// <summary>Null unless the update is an iteration. Then only these steps can be skipped, each by itself.</summary>
    public IReadOnlyList<OptimizerStep>? OptimizerSteps { get; init; }

    /// <summary>Returns one record for the shards of an iteration.</summary>
    public static ChildRecord Join(IReadOnlyList<ChildRecord> shards) =>
        shards[0] with
        {
            Losses = [.. shards.SelectMany(record => record.Losses)],
            OptimizerSteps = [.. shards.SelectMany(record => record.OptimizerSteps ?? [])],
        };
}

/// <summary>An iteration's call of <c>optimizer.step()</c>.</summary>
/// <param name="Networks">The networks whose weights the optimizer has.</param>
/// <param name="HasOverflowed">True if the iteration's own scaler has skipped it, and a lower scale may help.</param>
internal sealed record OptimizerStep(IReadOnlyList<string> Networks, bool IsSkipped, bool HasOverflowed);
