using DivCo.Formats;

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

    /// <summary>Returns the new quotas, and the old ones of users whom no new one names. Their sweeps may train on after their lines are gone.</summary>
    internal static HashSet<Quota> Replace(IEnumerable<Quota> old, IEnumerable<Quota> announced)
    {
        var quotas = announced.ToHashSet();
        var named = quotas.SelectMany(quota => quota.Users.Names).ToHashSet();
        foreach (var quota in old)
        {
            string[] gone = [.. quota.Users.Names.Except(named)];
            if (gone.Length > 0)
            {
                var successor = quotas.FirstOrDefault(one => one.Name == quota.Name)
                    ?? quota with
                    {
                        Users = NameList.Empty,
                    };
                quotas.Remove(successor);
                quotas.Add(successor with { Users = new([.. successor.Users.Names.Union(gone)]) });
            }
        }

        return quotas;
    }

    internal string DescribeLimit() =>
        $"{Name} may use at most {CountText.Format(MaxDevices ?? 0, "device")} at a time";
}
