using System.Runtime.InteropServices;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using TorchSharp;
using static TorchSharp.torch;

#pragma warning disable RS0030 // Other code must use this class instead of the banned symbols.

namespace DivCo.Tasks.Torch;

/// <summary>
/// The device on which a trial computes: the CPU or one GPU. Other code creates tensors and reads their values only through this class. The build
/// rejects the functions of TorchSharp that would bypass this class (banned symbols). So all code that compiles runs on every device.
/// </summary>
/// <param name="device">The device as TorchSharp identifies it.</param>
/// <param name="description">The model, the libraries and the settings that are known to affect the bits of a result.</param>
public sealed class ComputeDevice(Device device, string description)
{
    private static readonly Lazy<ComputeDevice> _cpu = new(() =>
    {
        TorchRuntime.Initialise();
        return new ComputeDevice(new Device(DeviceType.CPU, -1), TorchRuntime.CpuDescription);
    });

    /// <summary>One thread of this machine's CPU.</summary>
    public static ComputeDevice Cpu => _cpu.Value;

    /// <summary>Returns a GPU of this process, after testing it.</summary>
    /// <param name="number">The user's number of the GPU.</param>
    /// <param name="hardware">A description of the GPU and everything else that affects the bits of its results, except libtorch.</param>
    /// <param name="index">The GPU's number in libtorch, which differs if other GPUs are hidden. Null if it's the same.</param>
    /// <param name="access">Lets child processes compute on the GPU too. Without it, they use the CPU.</param>
    /// <exception cref="TorchUnusableException">The GPU doesn't compute correctly.</exception>
    public static ComputeDevice OpenGpu(int number, string hardware, int? index = null, GpuAccess? access = null)
    {
        TorchRuntime.Initialise();
        var libtorch = TorchInstallation.Current;
        var device = new Device(DeviceType.CUDA, index ?? number);
        if (DeviceCheck.FindFailure(device) is { } failure)
        {
            throw new TorchUnusableException(
                failure.Contains("no kernel image", StringComparison.Ordinal)
                    ? $"cuda:{number} ({hardware}): {libtorch} has no kernels for GPUs of this architecture; set {TorchInstallation.Variable} to a PyTorch {TorchInstallation.Supported} that has them (for CUDA 12.6 up to Pascal, for 12.8 from Volta on), or exclude this GPU"
                    : $"{libtorch} can't use cuda:{number} ({hardware}): {failure}"
            );
        }

        if (!CudaContext.Of(device.index).Allocator.HasKnownLayout)
        {
            throw new TorchUnusableException(
                $"{libtorch} keeps the counters of GPU memory in an unknown way; use PyTorch 2.10"
            );
        }

        var gpu = new ComputeDevice(
            device,
            $"{hardware}; libtorch {libtorch.Version} for CUDA {libtorch.Cuda}; {TorchInstallation.KernelLibraries()}; deterministic; host {TorchRuntime.Host}"
        )
        {
            Name = $"cuda:{number}",
            Access = access,
        };
        if (GpuKernelCheck.FindFailure(gpu) is { } wrong && !gpu.HasRunShort)
        {
            throw new TorchUnusableException($"can't use {gpu} ({hardware}): {wrong}");
        }

        return gpu.HasRunShort
            ? throw new TorchUnusableException($"{gpu} ran out of memory in its test; free it, or exclude this GPU")
            : gpu;
    }

    /// <summary>
    /// The device's description, and a fingerprint of what its kernels compute. Devices with the same hardware class get exactly the same results.
    /// The first read for a kind of device measures the fingerprint, so the thread must not have set a precision.
    /// </summary>
    /// <exception cref="TorchUnusableException">The device has failed during the measurement, or ran short of memory.</exception>
    public string HardwareClass => $"{description}; {KernelFingerprint.For(this)}";

    internal string Description => description;

    /// <summary>Null for the CPU.</summary>
    internal GpuAccess? Access { get; private init; }

    /// <summary>
    /// True if this is a GPU that has run short of memory in this process, even if no error was visible. Nothing that it computes from then on may be
    /// kept: see <see cref="GpuAllocator"/>.
    /// </summary>
    public bool HasRunShort => Gpu?.Allocator.HasRunShort == true;

    /// <summary>The memory that libtorch holds on this GPU for all trials of the process. 0 for the CPU.</summary>
    public long ReservedBytes => Gpu?.Allocator.ReservedBytes ?? 0;

    /// <inheritdoc cref="GpuAllocator.PeakBytes"/>
    public long PeakBytes => Gpu?.Allocator.PeakBytes ?? 0;

    /// <summary>Describes the OOM for users. Null unless the device <see cref="HasRunShort"/>.</summary>
    public string? OutOfMemory
    {
        get
        {
            if (!HasRunShort)
            {
                return null;
            }

            return Gpu!.Allocator.Reported
                ?? $"out of GPU memory: an allocation on {this} failed, so cuDNN may have switched to kernels that give other bits";
        }
    }

    /// <summary>A warning for each GPU from which this one copies through the host, because direct copies have failed their test.</summary>
    public IEnumerable<string> CopyWarnings =>
        Gpu?.Routes.Values.Select(route => route.Warning).OfType<string>().Order(StringComparer.Ordinal)
        ?? Enumerable.Empty<string>();

    /// <summary>Null unless this GPU has to do without pinned memory.</summary>
    public string? PinWarning =>
        Gpu?.PinFailure is { } failure
            ? $"copies to and from {this} without pinned memory, which is slower, because the driver refused it ({failure})"
            : null;

    /// <summary>The name by which the user knows the device, such as cuda:2.</summary>
    private string Name { get; init; } = "the CPU";

    public override string ToString() => Name;

    internal Device Device => device;

    /// <summary>True if the device computes synchronously on the calling thread. Other devices compute asynchronously and have their own memory.</summary>
    internal bool IsCpu => device.type == DeviceType.CPU;

    /// <summary>The GPU in the driver's interface. Null for other devices.</summary>
    internal CudaContext? Gpu => device.type == DeviceType.CUDA ? CudaContext.Of(device.index) : null;

    /// <summary>
    /// True if inputs are prepared in the way that is fast on GPUs: background threads create them during the previous step, each is copied to the
    /// device only once, and large amounts of noise are drawn on the device. On a CPU, all of this would only cost time.
    /// </summary>
    internal bool KeepsInputs
    {
        get => field || !IsCpu;
        init;
    }

    /// <summary>The precision of convolutions and matrix products.</summary>
    internal Precision Precision { get; private init; }

    /// <summary>Returns the same device for a trial with another precision.</summary>
    internal ComputeDevice WithPrecision(Precision precision) =>
        new(device, description)
        {
            Name = Name,
            Precision = precision,
            KeepsInputs = KeepsInputs,
        };

    /// <summary>
    /// Sets the precision for a forward pass until the result is disposed. Until then, the thread must not set another precision or wait for other
    /// threads.
    /// </summary>
    internal IDisposable? Forward() => PrecisionScope.Enter(Precision, device.type, isForward: true);

    /// <summary>Sets the precision for a backward pass, like <see cref="Forward"/>.</summary>
    internal IDisposable? Backward() => PrecisionScope.Enter(Precision, device.type, isForward: false);

    /// <summary>
    /// Launches kernels in the default precision, regardless of the one that the trials of this process use.
    /// Needed for everything that users view or compare: sample images and metrics.
    /// </summary>
    /// <param name="kernels">
    /// Launches the kernels. It must not read from the device, because trials with another precision would have to wait for the read.
    /// </param>
    /// <exception cref="GpuOutOfMemoryException">The GPU has run short of memory.</exception>
    internal T Evaluate<T>(Func<T> kernels) =>
        ComputeExactly(() =>
        {
            using var precision = PrecisionScope.Enter(Precision.Tf32, device.type, isForward: false);
            return kernels();
        });

    /// <summary>Returns unused memory to the system or to the GPU. Otherwise libtorch would keep it, and other processes couldn't use it.</summary>
    internal void ReleaseMemory()
    {
        TorchRuntime.ReleaseMemory();
        Gpu?.ReleaseMemory();
    }

    /// <summary>Throws if the device <see cref="HasRunShort"/>. Call it after the kernels of a result are launched, and before anybody uses it.</summary>
    /// <exception cref="GpuOutOfMemoryException">The GPU has run short of memory.</exception>
    internal void ThrowIfRunShort()
    {
        if (OutOfMemory is { } outOfMemory)
        {
            throw new GpuOutOfMemoryException(outOfMemory);
        }
    }

    /// <summary>Returns the result of a computation, unless the GPU has run short of memory before it or during it.</summary>
    /// <param name="compute">Must not change anything that outlives a failure.</param>
    /// <exception cref="GpuOutOfMemoryException">The GPU has run short of memory. This replaces any other error, which may follow from it.</exception>
    internal T ComputeExactly<T>(Func<T> compute)
    {
        ThrowIfRunShort();
        T result;
        try
        {
            result = compute();
        }
        catch (Exception e) when (Gpu is not null && e is not GpuOutOfMemoryException)
        {
            NoteOutOfMemory(e);
            ThrowIfRunShort();
            throw;
        }

        ThrowIfRunShort();
        ComputeCounter.Add();
        return result;
    }

    /// <inheritdoc cref="ComputeExactly{T}"/>
    internal void ComputeExactly(Action compute) =>
        ComputeExactly(() =>
        {
            compute();
            return true;
        });

    /// <summary>If an error says that the device is out of memory, makes sure that <see cref="HasRunShort"/> knows.</summary>
    /// <returns>A description of the OOM. Null if the error is another one.</returns>
    public string? NoteOutOfMemory(Exception error)
    {
        var outOfMemory = TorchError.FindOutOfMemory(error);
        if (outOfMemory is not null)
        {
            Gpu?.Allocator.Report(outOfMemory);
        }

        return outOfMemory;
    }

    /// <summary>
    /// Throws if the device can't compute any more. Call this after an error of libtorch's C interface, which doesn't give the reason. A lost GPU
    /// reports the reason again on every call.
    /// </summary>
    /// <exception cref="ExternalException">The device is lost. The message comes from libtorch.</exception>
    public void ThrowIfLost()
    {
        using var scope = NewDisposeScope();
        _ = Read<float>(Zeros([1]));
    }

    internal Tensor Zeros(ReadOnlySpan<long> shape, ScalarType type = ScalarType.Float32) => zeros(shape, type, device);

    /// <summary>Returns a tensor whose elements are uninitialised.</summary>
    internal Tensor Empty(ReadOnlySpan<long> shape, ScalarType type = ScalarType.Float32) => empty(shape, type, device);

    /// <summary>Returns the int64 numbers 0, 1, 2...</summary>
    internal Tensor Range(long length) => arange(0L, length, 1L, ScalarType.Int64, device);

    /// <summary>Returns a new tensor with a copy of numbers from the host.</summary>
    internal Tensor From<T>(ReadOnlySpan<T> values, params ReadOnlySpan<long> shape)
        where T : unmanaged
    {
        var host = new HostTensor<T>(shape);
        values.CopyTo(host.Values);
        return Upload(host);
    }

    /// <summary>Copies a tensor to the device without waiting for the copy to finish. The host's tensor must not be changed afterwards.</summary>
    internal Tensor Upload<T>(HostTensor<T> host)
        where T : unmanaged => Upload(host.Tensor);

    /// <param name="host">A tensor in host memory. For the CPU, it is returned unchanged.</param>
    internal Tensor Upload(Tensor host) => IsCpu ? host : Pin(host).to(device, non_blocking: true);

    /// <summary>
    /// Moves a host tensor to pinned memory, from which a GPU can copy while the thread continues. Returns it unchanged for the CPU, and after the
    /// driver has refused such memory. WSL 2 has little of it.
    /// </summary>
    internal Tensor Pin(Tensor host)
    {
        if (IsCpu || Gpu?.PinFailure is not null)
        {
            return host;
        }

        try
        {
            return host.pin_memory();
        }
        catch (ExternalException e) when (Gpu is not null)
        {
            // If the GPU is lost, the copy reports that.
            Gpu.PinFailure = TorchError.Describe(e);
            return host;
        }
    }

    /// <summary>Returns the direct way on which this GPU fetches tensors from another one of this process.</summary>
    internal PeerRoute RouteFrom(ComputeDevice peer) => Gpu!.Routes.GetOrAdd(peer.Gpu!, _ => new PeerRoute(peer, this));

    /// <summary>Copies a tensor to another GPU through host memory. Waits for all earlier work of both GPUs, and for the copy.</summary>
    internal static void CopyThroughHost(Tensor source, Tensor target)
    {
        using var host = source.to(DeviceType.CPU);
        target.copy_(host);
    }

    /// <summary>Returns the elements of a tensor of any device, in order. Waits until they are computed.</summary>
    internal static T[] Read<T>(Tensor tensor)
        where T : unmanaged
    {
        var values = GC.AllocateUninitializedArray<T>(checked((int)tensor.NumberOfElements));
        Read<T>(tensor, values);
        return values;
    }

    /// <summary>Copies the elements of a tensor of any device, in order. Waits until they are computed.</summary>
    internal static void Read<T>(Tensor tensor, Span<T> destination)
        where T : unmanaged
    {
        if (tensor.device_type != DeviceType.CPU)
        {
            PrecisionScope.CountRead();
        }

        using var scope = NewDisposeScope();
        var host = tensor.detach().to(DeviceType.CPU).contiguous();
        LibTorch.Elements<T>(host).CopyTo(destination);
    }
}
