using DivCo.Cluster.Devices;
using DivCo.Cluster.Hardware;
using DivCo.Cluster.Options;
using DivCo.Cluster.Supervision;
using DivCo.Protocol;
using DivCo.Training.Hardware;
using DivCo.Training.Settings;
using DivCo.Training.Torch;

namespace DivCo.Cluster.Trials;

/// <summary>One device of this process, which is usable or quarantined. Only GPUs are ever quarantined; <see cref="GpuHistory"/> has the rules.</summary>
/// <param name="openSession">Creates the session for an incarnation of the device.</param>
internal sealed class LocalDevice(
    DeviceSlot slot,
    string incarnation,
    ServerOptions options,
    Func<LocalDevice, Device, TrainingSession> openSession,
    TimeProvider time,
    ILogger log
)
{
    /// <summary>Less than the time that a supervisor gives a server to start.</summary>
    private const int LongestTestSeconds = 90;

    private volatile GpuHistory _history = new();

    /// <summary>Why the device waits for its restart. Null if it doesn't.</summary>
    private volatile string? _restartCause;

    private int _restarts;

    /// <summary>The device as the server announces it now.</summary>
    public Device Device
    {
        get => _restartCause is { } cause ? field with { QuarantineReason = cause } : field;
        private set;
    } =
        new($"{options.Name}/{slot.Name}", options.Name, "", options.ExchangeAddress, incarnation)
        {
            Group = options.Settings.Group,
            Node = options.Settings.Node ?? Environment.MachineName,
            Model = options.Simulation is null ? ModelOf(slot) : Simulation.Name,
            MemoryBytes = slot.Gpu?.MemoryBytes ?? HostMemory.Bytes,
            SiloCores = slot.Gpu is null ? options.Devices.Count : 0,
            Driver = slot.Gpu?.Driver ?? "",
            Libtorch = UsesLibtorch(options) ? TorchInstallation.Current.Version : "",
            WithoutLibtorch = options.WithoutLibtorch,
            IsUntested = true,
        };

    /// <summary>Null until the device has passed a test in this process.</summary>
    public TrainingSession? Session { get; private set; }

    public Gpu? Gpu => slot.Gpu;

    /// <summary>The metrics and networks for features that have lacked nothing here, so that later trials start sooner. Only the device's thread uses it.</summary>
    public HashSet<(string Python, ModuleFile Module)> TestedModules { get; } = [];

    /// <summary>The device in libtorch, for the built-in tasks. Null if the server has no libtorch, or hasn't tested the device.</summary>
    public ComputeDevice? Compute { get; private set; }

    /// <summary>The hardware class of the trials whose step runs in Python.</summary>
    public string StepHardwareClass { get; } =
        options.Simulation is null ? ChildHardware.DescribeClass(slot.Gpu?.Hardware) : Simulation.Name;

    /// <summary>Tests the device at the server's start. If a GPU fails in a way that may affect the others, ends the process to get a new one.</summary>
    /// <returns>Why libtorch can't use this GPU, if waiting won't help. Otherwise null.</returns>
    public string? Start()
    {
        if (Gpu is null)
        {
            Use(Device, UsesLibtorch(options) ? ComputeDevice.Cpu : null);
            return null;
        }

        _history = GpuHistory.Read(options.Layout, Gpu.Id);
        var failure = _history.HasFailedTest || IsFull() ? null : TestHere();
        if (failure is not null)
        {
            _history = _history.FailTest(failure.Message, time.GetUtcNow());
        }

        // Without the file, the next process would try the same GPU again.
        var isDangerous = failure is TimeoutException || TorchError.IsGpuFault(failure?.Message ?? "");
        if (isDangerous && TrySave(_history))
        {
            Supervisor.AnnounceRestart(
                $"{Device.Id} is quarantined: {failure!.Message}",
                ServerExitCode.OrderlyRestart
            );
            Supervisor.Exit(ServerExitCode.OrderlyRestart);
        }

        Publish();
        return isDangerous || Device.TakenBytes > 0 ? null : failure?.Message;
    }

    /// <summary>Updates a GPU's state, and tests it if it's quarantined and its pause is over. This blocks for as long as the driver does.</summary>
    /// <param name="testInChild">Tests the GPU in a child process. Returns the failure, or null if the GPU works.</param>
    /// <returns>Why the server must restart. Null if it needn't.</returns>
    public string? Review(Func<Gpu, string?> testInChild)
    {
        if (_restartCause is not null)
        {
            RestartIfRetired(testInChild);
            return null;
        }

        var isDue = _history.QuarantineReason is null
            ? Session is null
            : _history.IsTestDue(options.Patience, time.GetUtcNow());
        string? restart = null;
        if (isDue && !IsFull())
        {
            var failure = Session is null ? testInChild(Gpu!) : null;
            restart = failure is null ? TestHere()?.Message : null;
            _history = (failure ?? restart) is { } cause
                ? _history.FailTest(cause, time.GetUtcNow())
                : _history.PassTest();
            TrySave(_history);
        }

        Publish();
        return restart;
    }

    /// <inheritdoc cref="Gpu.ReadTakenBytes" path="/summary"/>
    public long ReadTakenBytes() => Gpu?.ReadTakenBytes(Compute) ?? 0;

    /// <summary>
    /// Asks for a new session and a test of the GPU, once the present session has retired. That's enough after a fault in a child, and trials see
    /// the same as after a restart of the server.
    /// </summary>
    public void RequestRestart(string cause)
    {
        log.LogWarning("{Device} restarts without its server: {Reason}", Device.Id, cause);
        _restartCause = cause;
    }

    /// <summary>Carries out <see cref="RequestRestart"/> if the time has come. For a CPU thread, this doesn't block.</summary>
    /// <inheritdoc cref="Review" path="/param"/>
    public void RestartIfRetired(Func<Gpu, string?> testInChild)
    {
        if (_restartCause is null || Session is not { HasRetired: true } retired)
        {
            return;
        }

        // Trials conclude from the first state of the new incarnation who is to blame, so the test comes first.
        var isFull = Gpu is not null && IsFull();
        var failure = Gpu is null || isFull ? null : testInChild(Gpu);
        Session = null;
        retired.Dispose();
        if (failure is not null)
        {
            log.LogWarning("{Device}, {Gpu}, is quarantined: {Reason}", Device.Id, Gpu, failure);
            _history = _history.FailTest(failure, time.GetUtcNow());
            TrySave(_history);
        }

        var restarted = Device.Restart(++_restarts);
        if (failure is null && !isFull)
        {
            Use(restarted, Compute);
        }
        else
        {
            Device = restarted;
        }

        _restartCause = null;
        Publish();
    }

    /// <summary>Notes a fault, also for the server's next process.</summary>
    public void AddFault(DeviceFault fault)
    {
        if (Gpu is not null)
        {
            _history = _history.AddFault(fault.Kind, fault.Cause, time.GetUtcNow());
            TrySave(_history);
        }
    }

    private static bool UsesLibtorch(ServerOptions options) => options is { Simulation: null, WithoutLibtorch: null };

    private static string ModelOf(DeviceSlot slot) =>
        slot.Gpu is { } gpu ? $"{gpu.Model} (cuda:{gpu.Number})" : Processor.Model;

    private bool IsFull() => GpuHistory.ExplainFull(ReadTakenBytes(), Device.MemoryBytes) is not null;

    private void Use(Device device, ComputeDevice? compute)
    {
        Compute = compute;
        Session ??= openSession(this, device);
        Device = device with
        {
            HardwareClass = options.Simulation is null ? compute?.HardwareClass ?? "" : Simulation.Name,
            StepHardwareClass = StepHardwareClass,
            IsUntested = false,
        };
    }

    /// <summary>Opens the GPU in this process. Returns the failure, or null if the GPU works.</summary>
    private Exception? TestHere()
    {
        if (!UsesLibtorch(options))
        {
            // The GPU's memory belongs to the children, and each of them tests the GPU when it starts.
            Use(Device, compute: null);
            return null;
        }

        TrySave(_history with { Tester = Environment.ProcessId });
        var test = Task.Factory.StartNew(
            Open,
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );

        // Count single seconds, so that a suspension doesn't use the time up.
        var limit = Math.Min(options.Patience.TotalSeconds, LongestTestSeconds);
        for (var seconds = 1; Task.WaitAny([test], TimeSpan.FromSeconds(1)) < 0; seconds++)
        {
            if (seconds >= limit)
            {
                return new TimeoutException(
                    $"{Gpu} didn't finish its test within {seconds} s; check it with nvidia-smi"
                );
            }
        }

        TrySave(_history);
        if (test.IsCompletedSuccessfully)
        {
            Use(Device, test.GetAwaiter().GetResult());
        }

        return test.Exception?.InnerException;

        ComputeDevice Open()
        {
            var opened = Gpu!.Open();
            _ = opened.HardwareClass; // the first read computes on the GPU
            return opened;
        }
    }

    private void Publish()
    {
        var taken = ReadTakenBytes();
        var untested = Session is null ? "it hasn't been tested yet" : null;
        var reason = GpuHistory.ExplainFull(taken, Device.MemoryBytes) ?? _history.QuarantineReason ?? untested;
        if (reason is not null && Device.QuarantineReason is null)
        {
            log.LogWarning("{Device}, {Gpu}, is quarantined: {Reason}", Device.Id, Gpu, reason);
        }
        else if (reason is null && Device.QuarantineReason is not null)
        {
            log.LogInformation("{Device}, {Gpu}, is usable again", Device.Id, Gpu);
        }

        Device = Device with { QuarantineReason = reason, TakenBytes = taken };
    }

    private bool TrySave(GpuHistory history)
    {
        try
        {
            history.Write(options.Layout, Gpu!.Id);
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogWarning("Cannot note the faults of {Device} for the next start: {Message}", Device.Id, e.Message);
            return false;
        }
    }
}
