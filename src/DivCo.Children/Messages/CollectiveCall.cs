namespace DivCo.Children;

/// <summary>A piece of a collective, for which a shard of a loop waits in the middle of a request.</summary>
/// <param name="Name">The collective with all arguments on which the shards must agree.</param>
/// <param name="Bytes">The length of this shard's part, at the start of <see cref="SetupRole.Join.WindowFile"/>.</param>
/// <param name="Place">The file and the line of the call.</param>
public sealed record CollectiveCall(CollectiveKind Kind, string Name, int Bytes, string Place);

public enum CollectiveKind
{
    /// <summary>Each shard gets the sum of all parts, which are float32 vectors.</summary>
    Sum,

    /// <summary>Each shard gets all parts, one after the other.</summary>
    Gather,

    /// <summary>The shards move the bytes themselves, on the direct route.</summary>
    Direct,

    /// <summary>The shards only meet, at the end of a step without any other collective.</summary>
    StepEnd,

    /// <summary>The direct route has failed in the collective before. The name is the reason.</summary>
    RouteFault,
}
