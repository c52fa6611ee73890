using DivCo.Api.V1;

namespace DivCo.Formats;

/// <summary>The owners' recent use of devices, as it's shown beside the queue.</summary>
public static class RecentUseText
{
    /// <summary>Returns a line for each group that several owners have used. A single owner has nobody to compare with.</summary>
    public static IEnumerable<string> ListLines(ListDevicesResponse pool) =>
        from use in pool.RecentUse
        orderby use.Devices
        group $"{use.Owner} {use.Devices:0.00}" by use.Group into owners
        where owners.Count() > 1
        orderby owners.Key
        select $"recent use of group {owners.Key}, in devices (less goes first): {string.Join(", ", owners)}";
}
