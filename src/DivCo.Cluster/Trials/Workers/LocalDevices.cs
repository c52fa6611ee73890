using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Trials;

/// <summary>The devices of this process. Each device has a session, which runs trials on the device's own thread.</summary>
internal sealed class LocalDevices : IDisposable
{
    private readonly Dictionary<string, TrainingSession> _sessions;

    /// <param name="openSession">
    /// Creates the session of a device. Its second argument is the GPU or CPU that
    /// the device computes on. This argument is null if the device is simulated.
    /// </param>
    public LocalDevices(ServerOptions options, Func<Device, ComputeDevice?, TrainingSession> openSession)
    {
        var incarnation = Guid.NewGuid().ToString("n");
        var places = options.Devices.Select(slot => options.Simulation is null ? PlaceOf(slot) : null).ToList();
        All = [.. options.Devices.Zip(places, (slot, place) => Describe(options, slot, place, incarnation))];
        _sessions = All.Zip(places, (device, place) => (device.Id, openSession(device, place))).ToDictionary();
    }

    public IReadOnlyList<Device> All { get; }

    /// <summary>Returns where a device's trials compute: on its GPU or on the CPU.</summary>
    /// <exception cref="TorchUnusableException">The GPU doesn't compute correctly.</exception>
    public static ComputeDevice PlaceOf(DeviceSlot slot) => slot.Gpu?.Open() ?? ComputeDevice.Cpu;

    /// <exception cref="ArgumentException">This process doesn't have the device, because its silo restarted with fewer devices.</exception>
    public TrainingSession GetSession(string deviceId) =>
        _sessions.TryGetValue(deviceId, out var session)
            ? session
            : throw new ArgumentException(
                $"This silo has no device {deviceId}; it has {string.Join(", ", _sessions.Keys)}.",
                nameof(deviceId)
            );

    /// <summary>Frees all devices, and waits until their states are handed over or saved: see <see cref="TrainingSession.Drain"/>.</summary>
    public Task Drain(TimeSpan handover) => Task.WhenAll(_sessions.Values.Select(session => session.Drain(handover)));

    public void Dispose()
    {
        foreach (var session in _sessions.Values)
        {
            session.Dispose();
        }
    }

    private static Device Describe(ServerOptions options, DeviceSlot slot, ComputeDevice? device, string incarnation) =>
        new(
            $"{options.Name}/{slot.Name}",
            options.Name,
            device?.HardwareClass ?? Simulation.Name,
            options.ExchangeAddress,
            incarnation
        )
        {
            Model = ModelOf(slot, device),
            MemoryBytes = slot.Gpu?.MemoryBytes ?? HostMemory.Bytes,
            Driver = slot.Gpu?.Driver ?? "",
            Libtorch = device is null ? "" : TorchInstallation.Current.Version,
        };

    private static string ModelOf(DeviceSlot slot, ComputeDevice? device)
    {
        if (device is null)
        {
            return Simulation.Name;
        }

        return slot.Gpu is { } gpu ? $"{gpu.Model} (cuda:{gpu.Number})" : Processor.Model;
    }
}
