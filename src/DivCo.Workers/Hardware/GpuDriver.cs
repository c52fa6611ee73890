using System.Runtime.InteropServices;
using DivCo.Platform;

namespace DivCo.Workers;

/// <summary>The GPUs that NVIDIA's driver shows to this process, read through the driver's stable C interface.</summary>
/// <param name="Cuda">Newest CUDA version that the driver supports. Null if there is no driver.</param>
/// <param name="Missing">The reason why there are no GPUs, and what to do. Null if the machine has GPUs, or only lacks the chosen ones.</param>
public sealed record GpuDriver(IReadOnlyList<Gpu> Gpus, Version? Cuda, string? Missing)
{
    private const string Library = "libcuda.so.1";
    private const string VisibleDevices = "CUDA_VISIBLE_DEVICES";
    private const int NameBytes = 256;

    private const int StubLibrary = 34,
        NoDevice = 100,
        NoFabricManager = 802,
        MismatchWithModule = 803,
        NoForwardCompatibility = 804;
    private const int Major = 75,
        Minor = 76,
        MultiprocessorCount = 16;

    private static GpuDriver? _started;

    /// <summary>
    /// Starts the driver so that this process sees only the chosen GPUs. Otherwise, libtorch would take memory on all GPUs at its first copy between
    /// two. The driver starts only once, so later calls return the GPUs of the first.
    /// </summary>
    /// <param name="chosen">The user's numbers of the GPUs. Empty for all.</param>
    public static GpuDriver Start(IEnumerable<int> chosen) =>
        _started ??= Read(Library, [.. chosen.Distinct().Order()]);

    /// <summary>True if the machine has NVIDIA's driver or its kernel module, even if they don't work.</summary>
    public static bool SeemsInstalled => NativeLibrary.TryLoad(Library, out _) || File.Exists("/dev/nvidiactl");

    /// <summary>Returns the value of CUDA_VISIBLE_DEVICES that leaves only the chosen GPUs.</summary>
    /// <param name="visible">The user's value, such as Slurm sets it. Null if the variable isn't set.</param>
    /// <param name="numbers">In ascending order, because the driver ignores all entries after one that doesn't exist.</param>
    public static string Narrow(string? visible, IEnumerable<int> numbers)
    {
        var entries = visible?.Split(',', StringSplitOptions.TrimEntries).TakeWhile(entry => entry is [not '-', ..]);
        return entries is null
            ? string.Join(',', numbers)
            : string.Join(',', numbers.Select(entries.ElementAtOrDefault).OfType<string>());
    }

    /// <summary>Queries the driver. Takes some milliseconds without a driver, and up to a second with a driver.</summary>
    /// <param name="numbers">The GPUs that this process may see, in ascending order. Empty for all.</param>
    public static GpuDriver Read(string library = Library, params int[] numbers)
    {
        if (!NativeLibrary.TryLoad(library, out var driver))
        {
            return new(
                [],
                null,
                $"there is no NVIDIA driver ({Library} cannot be loaded); install it, or start the container with GPUs: docker run --gpus all, or the limit nvidia.com/gpu of a pod"
            );
        }

        if (numbers.Length > 0)
        {
            // After its first change, .NET keeps its own copy of the environment. So child processes still get the user's value, and the user's numbers.
            var visible = Environment.GetEnvironmentVariable(VisibleDevices);
            Environment.SetEnvironmentVariable(VisibleDevices, visible);
            NativeEnvironment.Set(VisibleDevices, Narrow(visible, numbers));
        }

        try
        {
            return Read(driver, numbers);
        }
        catch (EntryPointNotFoundException e)
        {
            return new([], null, $"the NVIDIA driver is too old or broken ({e.Message}); install a current one");
        }
    }

    private static unsafe GpuDriver Read(nint driver, int[] numbers)
    {
        int code,
            version,
            count;
        if ((code = ((delegate* unmanaged<uint, int>)Function("cuInit"))(0)) != 0)
        {
            return None(code);
        }

        Check(((delegate* unmanaged<int*, int>)Function("cuDriverGetVersion"))(&version));
        Check(((delegate* unmanaged<int*, int>)Function("cuDeviceGetCount"))(&count));
        var cuda = new Version(version / 1000, version % 1000 / 10);
        var isNarrowed = count <= numbers.Length; // a driver that had started before shows all GPUs
        return count == 0 ? None(NoDevice) : new([.. Enumerable.Range(0, count).Select(Describe)], cuda, null);

        GpuDriver None(int error) =>
            new([], null, error == NoDevice && numbers.Length > 0 ? null : Failure(driver, error));

        Gpu Describe(int index)
        {
            int device;
            nuint memory;
            Guid id;
            var name = stackalloc byte[NameBytes];
            Check(((delegate* unmanaged<int*, int, int>)Function("cuDeviceGet"))(&device, index));
            Check(((delegate* unmanaged<byte*, int, int, int>)Function("cuDeviceGetName"))(name, NameBytes, device));
            Check(((delegate* unmanaged<Guid*, int, int>)Function("cuDeviceGetUuid_v2"))(&id, device));
            Check(((delegate* unmanaged<nuint*, int, int>)Function("cuDeviceTotalMem_v2"))(&memory, device));
            var gpu = new Gpu(
                isNarrowed ? numbers[index] : index,
                new Guid(new ReadOnlySpan<byte>(&id, sizeof(Guid)), bigEndian: true),
                Marshal.PtrToStringUTF8((nint)name) ?? "",
                (long)memory,
                new Version(Attribute(device, Major), Attribute(device, Minor)),
                Attribute(device, MultiprocessorCount),
                $"{cuda}"
            )
            {
                Index = index,
            };
            GpuNames.Add(gpu.Id, gpu.Model);
            return gpu;
        }

        int Attribute(int device, int attribute)
        {
            int value;
            Check(
                ((delegate* unmanaged<int*, int, int, int>)Function("cuDeviceGetAttribute"))(&value, attribute, device)
            );
            return value;
        }

        void Check(int result)
        {
            if (result != 0)
            {
                throw new EntryPointNotFoundException(ErrorText(driver, result));
            }
        }

        nint Function(string name) => NativeLibrary.GetExport(driver, name);
    }

    private static string Failure(nint driver, int code) =>
        code switch
        {
            NoDevice when Environment.GetEnvironmentVariable(VisibleDevices) is { } visible =>
                $"the NVIDIA driver shows no GPU to this process, and {VisibleDevices} is '{visible}': set it to existing GPUs, or unset it",
            NoDevice => "the NVIDIA driver finds no GPU; run nvidia-smi for details",
            MismatchWithModule =>
                "the NVIDIA driver was updated, but its old kernel module is still loaded: restart the machine",
            StubLibrary =>
                $"{Library} is only the stub of a CUDA toolkit: remove the folder stubs from LD_LIBRARY_PATH",
            NoFabricManager =>
                "the GPUs' NVSwitch isn't ready: start the service nvidia-fabricmanager, in the driver's version",
            NoForwardCompatibility =>
                $"{Library} is newer than the kernel module, which this GPU doesn't support: remove the package cuda-compat from the image, or restart the machine if its driver was updated",
            _ => $"the NVIDIA driver does not start: {ErrorText(driver, code)}; run nvidia-smi for details",
        };

    private static unsafe string ErrorText(nint driver, int code)
    {
        byte* text = null;
        return
            NativeLibrary.TryGetExport(driver, "cuGetErrorString", out var words)
            && ((delegate* unmanaged<int, byte**, int>)words)(code, &text) == 0
            ? $"{Marshal.PtrToStringUTF8((nint)text)} ({code})"
            : $"error {code}";
    }
}
