using DivCo.Formats;

namespace DivCo.Cluster.Devices;

/// <summary>Pure functions that set and lift the cordons of operators, and that apply cordons to devices.</summary>
internal static class CordonRules
{
    private const int ShownServers = 10;

    /// <summary>Returns the devices, each with the strongest of its own cordon and those that name it or its server.</summary>
    public static List<Device> Apply(IEnumerable<Device> devices, IEnumerable<Cordon> cordons)
    {
        var byName = cordons.ToLookup(cordon => cordon.Name);
        return byName.Count == 0 ? [.. devices] : [.. devices.Select(Mark)];

        Device Mark(Device device) =>
            byName[device.Id].Concat(byName[device.Silo]).MaxBy(cordon => cordon.Cause) is { } strongest
                ? device with
                {
                    Cordon = strongest,
                }
                : device;
    }

    /// <summary>Returns the cordons of operators after a change, or the reason for refusing it.</summary>
    /// <param name="cordons">All cordons, whatever their cause is.</param>
    /// <param name="reason">Null to lift the cordon.</param>
    /// <param name="servers">The names of the running servers.</param>
    public static (List<Cordon>? Next, string? Refusal) Change(
        IReadOnlyList<Cordon> cordons,
        string name,
        string? reason,
        IReadOnlyCollection<string> servers,
        IEnumerable<Device> devices
    )
    {
        var next = cordons.Where(cordon => cordon.Cause == CordonCause.Operator).ToList();
        var wasSet = next.RemoveAll(cordon => cordon.Name == name) > 0;
        if (!wasSet && !servers.Contains(name) && !devices.Any(device => device.Id == name))
        {
            var shown = string.Join(", ", servers.Order(StringComparer.Ordinal).Take(ShownServers));
            return (
                null,
                $"no running server or device is called '{Violation.Shorten(name)}'; use a name that divco devices prints, such as {shown}"
            );
        }

        if (reason is not null)
        {
            return ([.. next, new(name, CordonCause.Operator, reason)], null);
        }

        return cordons.FirstOrDefault(cordon => !wasSet && cordon.Overlaps(name)) switch
        {
            null => (next, null),
            { Cause: CordonCause.Operator } other => (
                null,
                $"the cordon is on {other.Name}, not on {name}; run divco cordon --lift {other.Name}"
            ),
            var own => (null, $"{own.Name} has cordoned itself, and lifts that when it works again: {own.Reason}"),
        };
    }
}
