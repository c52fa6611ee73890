using System.Runtime.InteropServices;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>
/// Base class of tests that use null GPUs in the test process. tests/run starts one process under tests/null-gpu/run for this namespace. The tests
/// run one at a time, because they share the GPUs. A test fails if it leaves problems in the log.
/// </summary>
[Collection("null GPU")]
[Trait("speed", "slow")]
public abstract partial class NullGpuTest : IDisposable
{
    private const string Library = "libnullgpu.so";

    private static readonly ComputeDevice?[] _gpus = new ComputeDevice?[8];
    private static readonly Lock _opening = new();

    private readonly TemporaryFolder _logFolder;

    protected NullGpuTest()
    {
        if (Environment.GetEnvironmentVariable("LD_PRELOAD")?.Contains(Library, StringComparison.Ordinal) != true)
        {
            Assert.Skip(
                NullGpus.Missing ?? "needs null GPUs; use tests/run --ci, or start this program with tests/null-gpu/run"
            );
        }

        _logFolder = new TemporaryFolder();
        Set("log", _logFolder);

        // Measure the kernels first, as a server does. Otherwise a test's first checkpoint would, with that test's settings.
        _ = Gpu(0).HardwareClass;
    }

    /// <summary>The log since this test began.</summary>
    internal NullGpuLog Log => NullGpuLog.Read(_logFolder);

    /// <summary>True if the test breaks CUDA's rules on purpose.</summary>
    protected bool ExpectsProblems { get; set; }

    public void Dispose()
    {
        Reset();
        Array.ForEach(_gpus, gpu => gpu?.Gpu!.Allocator.Forget());
        var problems = Log.Problems;
        _logFolder.Dispose();
        GC.SuppressFinalize(this);
        Assert.True(ExpectsProblems || problems.Count == 0, string.Join('\n', problems.Distinct().Take(10)));
    }

    /// <summary>Returns one of the eight GPUs. The first call for a GPU tests it.</summary>
    protected static ComputeDevice Gpu(int number)
    {
        lock (_opening)
        {
            return _gpus[number] ??= ComputeDevice.OpenGpu(number, "Null GPU");
        }
    }

    /// <summary>
    /// Changes a setting until the test ends, such as <c>Set("mib", "100")</c> for NULLGPU_MIB. Don't turn the values off: constants that DivCo
    /// keeps on a GPU would stay zeros in later tests.
    /// </summary>
    protected static void Set(string name, string value) => SetSetting(name, value);

    /// <summary>Returns the totals of a GPU since the process started.</summary>
    internal static unsafe NullGpuCounters Counters(int gpu)
    {
        const int capacity = 1024;
        var json = stackalloc byte[capacity];
        WriteCounters(gpu, json, capacity);
        return NullGpuLog.Parse<NullGpuCounters>(Marshal.PtrToStringUTF8((nint)json)!);
    }

    [LibraryImport(Library, EntryPoint = "nullgpu_set", StringMarshalling = StringMarshalling.Utf8)]
    private static partial void SetSetting(string name, string value);

    [LibraryImport(Library, EntryPoint = "nullgpu_reset")]
    private static partial void Reset();

    [LibraryImport(Library, EntryPoint = "nullgpu_counters")]
    private static unsafe partial void WriteCounters(int gpu, byte* json, nuint capacity);
}
