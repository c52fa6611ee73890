namespace DivCo.Cluster.Devices;

/// <summary>The devices that a trial stays away from, after faults and lacks that it has met.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceNeeds
{
    public static readonly DeviceNeeds None = new();

    /// <summary>Ids of the devices on which the trial has met faults. It only returns to them if their hardware class has too few others.</summary>
    public IReadOnlyList<string> Suspects { get; init; } = [];

    /// <summary>The random ids of the server processes that can't train the trial, for example because they lack a package.</summary>
    public IReadOnlyList<string> UnfitProcesses { get; init; } = [];

    public bool Equals(DeviceNeeds? other) =>
        other is not null
        && Suspects.SequenceEqual(other.Suspects)
        && UnfitProcesses.SequenceEqual(other.UnfitProcesses);

    public override int GetHashCode() => HashCode.Combine(Suspects.Count, UnfitProcesses.Count);

    internal bool IsUnfit(Device device) => UnfitProcesses.Count > 0 && UnfitProcesses.Contains(device.GetProcess());
}
