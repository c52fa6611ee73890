using DivCo.Protocol;

namespace DivCo.Cluster.Options;

/// <summary>The limits that an operator has set for a user or a team.</summary>
/// <param name="Name">Its name in a message, such as "bob" or "team vision".</param>
/// <param name="Users">The owners whose trials count together.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Quota(string Name, NameList Users)
{
    /// <summary>Null if any priority is allowed.</summary>
    public int? MaxPriority { get; init; }

    /// <summary>Null if there is no limit.</summary>
    public int? MaxDevices { get; init; }

    internal string DescribeLimit() =>
        $"{Name} may use at most {CountText.Format(MaxDevices ?? 0, "device")} at a time";
}
