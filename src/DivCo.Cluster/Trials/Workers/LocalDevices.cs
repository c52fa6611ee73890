using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Supervision;
using DivCo.Platform;
using DivCo.Workers;

namespace DivCo.Cluster.Trials;

/// <summary>The devices of this process. Each device has a session, which runs trials on the device's own thread.</summary>
internal sealed class LocalDevices : IDisposable
{
    private readonly Dictionary<string, LocalDevice> _byId;

    /// <exception cref="TorchUnusableException">All GPUs have failed their tests.</exception>
    public LocalDevices(
        ServerOptions options,
        Func<LocalDevice, Device, TrainingSession> openSession,
        StartProgress progress,
        TimeProvider time,
        ILogger<LocalDevices> log
    )
    {
        var incarnation = Guid.NewGuid().ToString("n");
        Members =
        [
            .. options.Devices.Select(slot => new LocalDevice(slot, incarnation, options, openSession, time, log)),
        ];
        _byId = Members.ToDictionary(member => member.Device.Id);
        var tests = Members.Select(member => member.TestBeforeStartAsync()).ToList();
        var refusals = Members.Zip(tests, Start).ToList();
        if (refusals.Count > 0 && !refusals.Contains(null))
        {
            throw new TorchUnusableException(string.Join('\n', refusals));
        }

        string? Start(LocalDevice member, Task<GpuTestFailure?> test) =>
            progress.Run($"testing {member.Gpu?.ToString() ?? "the processor"}", () =>
                member.Start(test.GetAwaiter().GetResult())
            );
    }

    public IReadOnlyList<LocalDevice> Members { get; }

    /// <summary>The devices in their current states, including those that are cordoned.</summary>
    public IReadOnlyList<Device> All => [.. Members.Select(member => member.Device)];

    public IEnumerable<TrainingSession> Sessions => Members.Select(member => member.Session).OfType<TrainingSession>();

    /// <exception cref="ArgumentException">This process doesn't have the device, because its silo restarted with fewer devices.</exception>
    public TrainingSession GetSession(string deviceId) =>
        _byId.GetValueOrDefault(deviceId)?.Session
        ?? throw new ArgumentException($"This silo has no usable device {deviceId}.", nameof(deviceId));

    /// <summary>Frees all devices, and waits until their states are handed over or saved: see <see cref="TrainingSession.Drain"/>.</summary>
    public Task Drain(TimeSpan handover) => Task.WhenAll(Sessions.Select(session => session.Drain(handover)));

    public void Dispose()
    {
        foreach (var session in Sessions)
        {
            session.Dispose();
        }
    }
}
