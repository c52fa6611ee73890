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

    /// <summary>The reason that the queue shows if only those processes are left. Null for a general one.</summary>
    public string? Problem { get; init; }

    public bool Equals(DeviceNeeds? other) =>
        other is not null
        && Problem == other.Problem
        && Suspects.SequenceEqual(other.Suspects)
        && UnfitProcesses.SequenceEqual(other.UnfitProcesses);

    public override int GetHashCode() => HashCode.Combine(Suspects.Count, UnfitProcesses.Count);

    internal bool IsUnfit(Device device) => UnfitProcesses.Count > 0 && UnfitProcesses.Contains(device.GetProcess());
}
