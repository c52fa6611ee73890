namespace DivCo.Workers;

/// <summary>The result of looking for the devices that the user chose.</summary>
/// <param name="Unused">The reason why the machine's GPUs aren't used. Null if the GPUs are used, or if the choice doesn't include GPUs.</param>
/// <param name="Error">The reason why no devices were selected. Null if the choice is valid.</param>
public sealed record FoundDevices(IReadOnlyList<DeviceSlot> Devices, string? Unused = null, string? Error = null)
{
    public static FoundDevices None(string error) => new([], Error: error);
}
