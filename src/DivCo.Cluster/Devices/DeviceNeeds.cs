using DivCo.Training.Settings;

namespace DivCo.Cluster.Devices;

/// <summary>The devices that a trial stays away from, after faults and lacks that it has met.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record DeviceNeeds
{
    public static readonly DeviceNeeds None = new();

    /// <summary>Ids of the devices on which the trial has met faults. It only returns to them if their hardware class has too few others.</summary>
    public IReadOnlyList<string> Suspects { get; init; } = [];

    /// <summary>The memory that other programs must leave on a GPU. An empty GPU is always worth a try.</summary>
    public long RoomBytes { get; init; }

    /// <summary>The random ids of the server processes that can't train the trial, for example because they lack a package.</summary>
    public IReadOnlyList<string> UnfitProcesses { get; init; } = [];

    internal bool AreNone => Suspects.Count == 0 && RoomBytes == 0 && UnfitProcesses.Count == 0;

    internal bool IsUnfit(Device device) => UnfitProcesses.Contains(device.GetProcess());

    /// <summary>Returns the devices that the trial may get.</summary>
    /// <param name="min">The smallest number of devices that the trial can train on.</param>
    internal IReadOnlyCollection<Device> FindSuitable(
        IReadOnlyCollection<Device> devices,
        int min,
        TrialRuntime runtime,
        int threads
    )
    {
        if (AreNone && threads == 1)
        {
            return devices;
        }

        var roomy = devices
            .Where(device => device.Fits(threads) && !IsUnfit(device))
            .Where(device => device.TakenBytes == 0 || device.MemoryBytes - device.TakenBytes >= RoomBytes)
            .ToList();
        var others = DeviceLeases.CountByClass(roomy.Where(device => !Suspects.Contains(device.Id)), runtime, threads);
        return roomy.FindAll(device =>
            !Suspects.Contains(device.Id) || others.GetValueOrDefault(device.GetClass(runtime)) < min
        );
    }
}
