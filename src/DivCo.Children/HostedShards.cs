namespace DivCo.Children;

/// <summary>The shards of a loop that a device trains.</summary>
public enum HostedShards
{
    /// <summary>Its part in each run. They start together with those of the other workers.</summary>
    Assigned,

    /// <summary>All of them, because no other device takes part.</summary>
    All,

    /// <summary>Only shard 0, if copies of it can stand for the others. That shows the cost of a shard, but gives other weights.</summary>
    First,
}
