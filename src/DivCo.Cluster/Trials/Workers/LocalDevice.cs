using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cluster.Trials;

/// <summary>One device of this process, which is usable or cordoned. A GPU is cordoned while it's full, and until it passes its test.</summary>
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
    /// <summary>Why the GPU has failed its last test. Null if it has passed, or had none.</summary>
    private string? _testFailure;

    /// <summary>Timestamp of the end of the last test.</summary>
    private long _testedAt;

    /// <summary>Why the device waits for its restart. Null if it doesn't.</summary>
    private volatile string? _restartCause;

    private int _restarts;

    /// <summary>The device as the server announces it now.</summary>
    public Device Device
    {
        get => _restartCause is { } cause ? field with { Cordon = new(field.Id, CordonCause.Device, cause) } : field;
        private set;
    } =
        new($"{options.Name}/{slot.Name}", options.Name, "", options.ExchangeAddress, incarnation)
        {
            Group = options.Settings.Group,
            Node = options.Settings.Node ?? Environment.MachineName,
            Model = options.Simulation is null ? ModelOf(slot) : Simulation.Name,
            MemoryBytes = slot.Gpu?.MemoryBytes ?? HostMemory.Bytes,
            PlaceOnGpu = slot.PlaceOnGpu,
            SiloCores = slot.Gpu is null ? options.Devices.Count : 0,
            StopsWhenIdle = options.Settings.IdleMinutes is not null,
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
    public LibtorchDevice? Compute { get; private set; }

    /// <summary>The hardware class of the trials whose step runs in Python.</summary>
    public string StepHardwareClass { get; } =
        options.Simulation is null ? ChildHardware.DescribeClass(slot.Gpu?.Hardware) : Simulation.Name;

    private TimeSpan StartLimit =>
        options.Patience < GpuTest.LongestAtStart ? options.Patience : GpuTest.LongestAtStart;

    /// <summary>Tests a GPU in a child before <see cref="Start"/> opens it, because a broken one can abort or block its process.</summary>
    public async Task<GpuTestFailure?> TestBeforeStartAsync() =>
        Gpu is not null && UsesLibtorch(options) && !IsFull()
            ? await GpuTest.RunAsync(Gpu, StartLimit, CancellationToken.None)
            : null;

    /// <summary>Opens the device at the server's start.</summary>
    /// <param name="failure">The result of <see cref="TestBeforeStartAsync"/>.</param>
    /// <returns>Why the GPU has failed its test. Null if it has passed, or if other programs use it, so that it may pass later.</returns>
    public string? Start(GpuTestFailure? failure)
    {
        if (Gpu is null)
        {
            Use(Device, UsesLibtorch(options) ? LibtorchDevice.Open(gpu: null) : null);
            return null;
        }

        if (!IsFull())
        {
            NoteTest(failure?.Message ?? TestHere()?.Message);
        }

        Publish();
        return Device.TakenBytes > 0 ? null : _testFailure;
    }

    /// <summary>Updates a GPU's state, and tests it if it's cordoned and its pause is over. This blocks for as long as the driver does.</summary>
    /// <param name="testInChild">Tests the GPU in a child process. Returns the failure, or null if the GPU works.</param>
    /// <returns>Why the server must restart. Null if it needn't.</returns>
    public string? Review(Func<Gpu, string?> testInChild)
    {
        if (_restartCause is not null)
        {
            RestartIfRetired(testInChild);
            return null;
        }

        var isDue = _testFailure is null || time.GetElapsedTime(_testedAt) >= options.Patience;
        string? restart = null;
        if (Session is null && isDue && !IsFull())
        {
            var failure = testInChild(Gpu!);
            restart = failure is null ? TestHere()?.Message : null;
            NoteTest(failure ?? restart);
        }

        Publish();
        return restart;
    }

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

        var isFull = Gpu is not null && IsFull();
        var failure = Gpu is null || isFull ? null : testInChild(Gpu);
        Session = null;
        retired.Dispose();
        if (failure is not null)
        {
            log.LogWarning("{Device}, {Gpu}, is cordoned: {Reason}", Device.Id, Gpu, failure);
            NoteTest(failure);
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
        if (Gpu is null)
        {
            Device = Device with { Cordon = null };
        }
        else
        {
            Publish();
        }
    }

    private static bool UsesLibtorch(ServerOptions options) => options is { Simulation: null, WithoutLibtorch: null };

    private static string ModelOf(DeviceSlot slot) =>
        slot.Gpu is { } gpu ? $"{gpu.Model} (cuda:{gpu.Number})" : Processor.Model;

    private bool IsFull() => Gpu!.ExplainFull(Gpu.ReadTakenBytes(Compute)) is not null;

    private void NoteTest(string? failure)
    {
        _testFailure = failure;
        _testedAt = time.GetTimestamp();
    }

    private void Use(Device device, LibtorchDevice? compute)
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

        var test = Task.Factory.StartNew(
            Open,
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );

        // Count single seconds, so that a suspension doesn't use the time up.
        for (var seconds = 1; Task.WaitAny([test], TimeSpan.FromSeconds(1)) < 0; seconds++)
        {
            if (seconds >= StartLimit.TotalSeconds)
            {
                return new TimeoutException(
                    $"{Gpu} didn't finish its test within {seconds} s; check it with nvidia-smi"
                );
            }
        }

        if (test.IsCompletedSuccessfully)
        {
            Use(Device, test.GetAwaiter().GetResult());
        }

        return test.Exception?.InnerException;

        LibtorchDevice Open()
        {
            var opened = LibtorchDevice.Open(Gpu);
            _ = opened.HardwareClass; // the first read computes on the GPU
            return opened;
        }
    }

    private void Publish()
    {
        var taken = Gpu!.ReadTakenBytes(Compute);
        var untested = Session is null ? "it hasn't been tested yet" : null;
        var reason = Gpu.ExplainFull(taken) ?? _testFailure ?? untested;
        if (reason is not null && Device.Cordon is null)
        {
            log.LogWarning("{Device}, {Gpu}, is cordoned: {Reason}", Device.Id, Gpu, reason);
        }
        else if (reason is null && Device.Cordon is not null)
        {
            log.LogInformation("{Device}, {Gpu}, is usable again", Device.Id, Gpu);
        }

        var cordon = reason is null ? null : new Cordon(Device.Id, CordonCause.Device, reason);
        Device = Device with { Cordon = cordon, TakenBytes = taken };
    }
}
