using Orleans.Placement;

namespace DivCo.Cluster.Devices;

/// <summary>
/// Placement of a grain on the silo of its device. The grain's key is the device's id, such as <c>silo-a/cpu0</c>, which begins with the silo's name.
/// </summary>
[AttributeUsage(AttributeTargets.Class)]
internal sealed class DevicePlacementAttribute() : PlacementAttribute(new DevicePlacement());

[Serializable, GenerateSerializer, Immutable]
internal sealed class DevicePlacement : PlacementStrategy;
