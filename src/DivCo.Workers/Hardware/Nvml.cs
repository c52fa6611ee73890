using System.Runtime.InteropServices;

namespace DivCo.Workers;

/// <summary>Bindings to NVIDIA's management library. Unlike CUDA, it reports a GPU's memory without taking some for a context.</summary>
public static unsafe partial class Nvml
{
    private const string Library = "libnvidia-ml.so.1";
    private const int Success = 0;
    private const int UuidBytes = 96;

    private static readonly bool _isReady = NativeLibrary.TryLoad(Library, out _) && Initialize() == Success;

    /// <summary>Returns the bytes that all processes use on a GPU. Null if the library is missing or the driver doesn't respond.</summary>
    /// <param name="id">The UUID that CUDA reports. NVML and CUDA number GPUs differently.</param>
    public static long? ReadUsedBytes(Guid id)
    {
        var uuid = stackalloc byte[UuidBytes];
        var memory = stackalloc long[3]; // total, free and used
        var count = _isReady && GetCount(out var known) == Success ? known : 0;
        for (var index = 0u; index < count; index++)
        {
            if (
                GetHandle(index, out var gpu) == Success
                && GetUuid(gpu, uuid, UuidBytes) == Success
                && Marshal.PtrToStringUTF8((nint)uuid) == $"GPU-{id}"
            )
            {
                return GetMemory(gpu, memory) == Success ? memory[2] : null;
            }
        }

        return null;
    }

    [LibraryImport(Library, EntryPoint = "nvmlInit_v2")]
    private static partial int Initialize();

    [LibraryImport(Library, EntryPoint = "nvmlDeviceGetCount_v2")]
    private static partial int GetCount(out uint count);

    [LibraryImport(Library, EntryPoint = "nvmlDeviceGetHandleByIndex_v2")]
    private static partial int GetHandle(uint index, out nint gpu);

    [LibraryImport(Library, EntryPoint = "nvmlDeviceGetUUID")]
    private static partial int GetUuid(nint gpu, byte* uuid, uint capacity);

    [LibraryImport(Library, EntryPoint = "nvmlDeviceGetMemoryInfo")]
    private static partial int GetMemory(nint gpu, long* memory);
}
