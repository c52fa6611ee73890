using System.Runtime.InteropServices;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Torch;

/// <summary>Tests the parts of a CPU's hardware class. <c>RecordedWeightsTests</c> shows that the fingerprint separates the makers.</summary>
public sealed partial class HardwareClassTests
{
    [Fact]
    public void The_class_has_a_fingerprint_for_each_precision()
    {
        var fingerprint = KernelFingerprint.For(ComputeDevice.Cpu);
        Assert.Mentions(ComputeDevice.Cpu.HardwareClass, "float32", fingerprint.Float32, "bf16", fingerprint.Bf16);
        Assert.Equal(ComputeDevice.Cpu.HardwareClass, ComputeDevice.Cpu.WithPrecision(Precision.Bf16).HardwareClass);
    }

    [Fact]
    public void The_settings_of_the_calling_thread_do_not_change_the_fingerprint()
    {
        var expected = KernelFingerprint.For(ComputeDevice.Cpu);
        using var withoutGradients = no_grad();
        using var autocast = ComputeDevice.Cpu.WithPrecision(Precision.Bf16).Forward();
        Assert.Equal(expected, KernelFingerprint.Measure(ComputeDevice.Cpu));
    }

    [Theory]
    [InlineData("ATEN_CPU_CAPABILITY", true)]
    [InlineData("CUBLASLT_WORKSPACE_SIZE", true)]
    [InlineData("CUDNN_ERRATA_JSON_FILE", true)]
    [InlineData("DNNL_DEFAULT_FPMATH_MODE", true)]
    [InlineData("MKL_ENABLE_INSTRUCTIONS", true)]
    [InlineData("NVIDIA_TF32_OVERRIDE", true)]
    [InlineData("OMP_DYNAMIC", true)]
    [InlineData("OMP_THREAD_LIMIT", true)]
    [InlineData("OMP_PROC_BIND", true)]
    [InlineData("GOMP_CPU_AFFINITY", true)]
    [InlineData("KMP_LIBRARY", true)]
    [InlineData("KMP_DUPLICATE_LIB_OK", false)]
    [InlineData("ONEDNN_CPU_ISA_HINTS", true)]
    [InlineData("TORCH_ALLOW_TF32_CUBLAS_OVERRIDE", true)]
    [InlineData("TORCH_BLAS_PREFER_CUBLASLT", true)]
    [InlineData("TORCH_CUDNN_USE_HEURISTIC_MODE_B", true)]
    [InlineData("CUDA_VISIBLE_DEVICES", false)]
    [InlineData("CUDNN_VERSION", false)]
    [InlineData("MKL_INTERFACE_LAYER", false)]
    [InlineData("NVIDIA_VISIBLE_DEVICES", false)]
    [InlineData("ONEDNN_VERBOSE", false)]
    [InlineData("PYTORCH_ALLOC_CONF", false)]
    public void Only_variables_that_choose_kernels_are_removed(string name, bool isRemoved) =>
        Assert.Equal(isRemoved, KernelVariables.ChoosesKernels(name));

    [Fact]
    public void A_removed_variable_is_named_and_native_code_no_longer_sees_it()
    {
        const string Name = "MKL_OF_A_LATER_RELEASE";
        NativeEnvironment.Set(Name, "7");
        Environment.SetEnvironmentVariable(Name, "7");
        Assert.Mentions(KernelVariables.Clear(), $"{Name}=7");
        Assert.Equal(0, GetNativeVariable(Name));
        Assert.Null(Environment.GetEnvironmentVariable(Name));
    }

    [Fact]
    public void A_value_that_every_machine_uses_causes_no_warning()
    {
        Assert.Null(KernelVariables.Describe([("MKL_NUM_THREADS", "1")]));
        Assert.Null(KernelVariables.Describe(KernelVariables.List(usesAvx512: false)));
        Assert.Null(KernelVariables.Describe(KernelVariables.List(CpuInstructions.HasAvx512)));
        Assert.Mentions(KernelVariables.Describe([("CUBLAS_WORKSPACE_CONFIG", ":4096:8")]), ":4096:8");
    }

    [Fact]
    public void The_sizes_of_the_caches_are_those_that_Linux_reports()
    {
        const string Folder = "/sys/devices/system/cpu/cpu0/cache";
        var caches = ProcessorCaches.Describe();
        Assert.SkipWhen(caches == "hidden" || !Directory.Exists(Folder), "this machine hides its caches");
        var reported =
            from cache in Directory.GetDirectories(Folder, "index*").Order(StringComparer.Ordinal)
            where File.ReadAllText(Path.Combine(cache, "type")).Trim() != "Instruction"
            select File.ReadAllText(Path.Combine(cache, "size")).Trim();

        // Only compare the last cache, which all cores share. A processor may have two kinds of cores.
        Assert.Equal(reported.Count(), caches.Split(' ').Length);
        Assert.StartsWith($"{reported.Last()}/", caches.Split(' ')[^1], StringComparison.Ordinal);
    }

    [LibraryImport("libc", EntryPoint = "getenv", StringMarshalling = StringMarshalling.Utf8)]
    private static partial nint GetNativeVariable(string name);
}
