using DivCo.Children;

namespace DivCo.Loops;

/// <summary>The pure functions that check whether the calls of all shards make one collective.</summary>
internal static class CollectiveAgreement
{
    /// <summary>Returns the earliest step in which a shard waits, and each shard's call in that step. Null for a shard that has completed the step.</summary>
    /// <param name="shards">The step of each shard, and its call. At least one has a call.</param>
    public static (int Step, List<CollectiveCall?> Calls) SelectEarliest(
        IReadOnlyList<(int Step, CollectiveCall? Call)> shards
    )
    {
        var step = shards.Where(shard => shard.Call is not null).Min(shard => shard.Step);
        return (step, [.. shards.Select(shard => shard.Step == step ? shard.Call : null)]);
    }

    /// <summary>Returns the error for shards that would wait for each other for ever. Null if they agree.</summary>
    /// <param name="calls">The call of each shard. Null for one that has finished its request.</param>
    public static string? FindMismatch(IReadOnlyList<CollectiveCall?> calls)
    {
        foreach (var (shard, call) in calls.Index())
        {
            if (call?.Kind != calls[0]?.Kind || call?.Name != calls[0]?.Name)
            {
                return $"shard 0 {Describe(calls[0])}, but shard {shard} {Describe(call)}. All shards must call the same collectives in the same order, "
                    + "and backward() is one. Decide by the parameter step or by a value from all_reduce, or put a pass that only some shards make into divco.no_sync(). "
                    + "To validate in one shard only, call model.module instead of its DistributedDataParallel";
            }
        }

        return null;
    }

    /// <summary>Returns true if the result of calls that agree fits into a window.</summary>
    public static bool IsPossible(IReadOnlyList<CollectiveCall> calls) =>
        calls[0].Kind == CollectiveKind.Sum
            ? calls.All(call =>
                call.Bytes == calls[0].Bytes && call.Bytes is >= sizeof(float) and <= ShardWindows.Bytes
            )
            : calls.All(call => call.Bytes >= 0) && calls.Sum(call => (long)call.Bytes) <= ShardWindows.Bytes;

    private static string Describe(CollectiveCall? call) =>
        call is null or { Kind: CollectiveKind.StepEnd }
            ? "has returned without it"
            : $"calls {ChildFinding.Clean(call.Name)} at {ChildFinding.Clean(call.Place)}";
}
