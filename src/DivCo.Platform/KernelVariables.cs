using System.Collections;

namespace DivCo.Platform;

/// <summary>
/// The environment variables by which libtorch, MKL, oneDNN, cuBLAS and cuDNN choose kernels. A user's values never reach these libraries, because
/// they would change the weights on some machines only.
/// </summary>
public static class KernelVariables
{
    // Whole families, because the libraries have undocumented variables, and each release adds some.
    private static readonly string[] _prefixes =
    [
        "ATEN_",
        "CUBLAS_",
        "CUBLASLT_",
        "CUDA_FORCE_PTX_JIT",
        "CUDNN_",
        "DISABLE_ADDMM_",
        "DNNL_",
        "FBGEMM_",
        "MKL_",
        "MKLDNN_",
        "NVIDIA_TF32_",
        "ONEDNN_",
        "PYTORCH_JIT_OPT_",
        "PYTORCH_TENSOREXPR",
        "PYTORCH_TUNABLEOP_",
        "TORCH_ALLOW_TF32_",
        "TORCH_BLAS_",
        "TORCH_CUBLASLT_",
        "TORCH_CUDNN_",
        "TORCH_JIT_",
        "TORCH_LINALG_",
        "TORCH_LINEAR_",
        "TORCH_MKLDNN_",
    ];

    // divco decides the threads. With a user's values, OpenMP would give a kernel fewer of them, or bind all shards to the first core.
    private static readonly string[] _openMpPrefixes = ["GOMP_", "KMP_", "LIBOMP_", "OMP_"];

    /// <summary>Without this variable, some installations with two copies of OpenMP don't start.</summary>
    private const string DuplicateOpenMp = "KMP_DUPLICATE_LIB_OK";

    // Variables with these words turn on logs, or describe an installation. conda, environment modules and NVIDIA's images set them.
    private static readonly string[] _harmlessWords =
    [
        "_DIR",
        "_HOME",
        "_INC",
        "_LAYER",
        "_LIB",
        "_LOG",
        "_PATH",
        "_ROOT",
        "_VERBOSE",
        "_VERSION",
    ];

    private static readonly (string Name, string Avx2, string Avx512)[] _instructions =
    [
        ("MKL_CBWR", "AVX2", "AVX512"),
        ("ATEN_CPU_CAPABILITY", "avx2", "avx512"),
        ("ONEDNN_MAX_CPU_ISA", "AVX2", "AVX512_CORE"),
    ];

    private static readonly (string Name, string Value)[] _common =
    [
        ("OMP_NUM_THREADS", "1"),
        ("MKL_NUM_THREADS", "1"),
        // Between two kernels, a trial's further threads spin for up to a millisecond. Longer, they would take the cores of the loaders and the server.
        ("OMP_WAIT_POLICY", "PASSIVE"),
        ("GOMP_SPINCOUNT", "10000"),
        ("KMP_BLOCKTIME", "1"),
    ];

    /// <summary>Removes the user's values from this process, and so from its child processes.</summary>
    /// <returns>A warning that names the removed variables. Null if there is nothing to report.</returns>
    public static string? Clear()
    {
        var variables = Environment
            .GetEnvironmentVariables()
            .Cast<DictionaryEntry>()
            .Select(entry => (Name: $"{entry.Key}", Value: $"{entry.Value}"))
            .Where(variable => ChoosesKernels(variable.Name) || HidesOutOfMemory(variable.Name, variable.Value))
            .ToList();
        foreach (var (name, _) in variables)
        {
            NativeEnvironment.Remove(name);
        }

        return Describe(variables);
    }

    /// <summary>Replaces the user's values with those that every machine uses. Call this before libtorch is loaded.</summary>
    public static void Set(bool usesAvx512)
    {
        _ = Clear();
        foreach (var (name, value) in List(usesAvx512))
        {
            NativeEnvironment.Set(name, value);
        }
    }

    /// <summary>Returns the values that every machine uses.</summary>
    public static IEnumerable<(string Name, string Value)> List(bool usesAvx512) =>
        _instructions.Select(one => (one.Name, usesAvx512 ? one.Avx512 : one.Avx2)).Concat(_common);

    public static bool ChoosesKernels(string name) =>
        IsOfOpenMp(name)
        || (
            _prefixes.Any(prefix => name.StartsWith(prefix, StringComparison.Ordinal))
            && !_harmlessWords.Any(word => name.Contains(word, StringComparison.Ordinal))
        );

    /// <summary>Returns true for the allocator that doesn't count its failures. After each of them, cuDNN may silently choose another kernel.</summary>
    internal static bool HidesOutOfMemory(string name, string value) =>
        name is "PYTORCH_ALLOC_CONF" or "PYTORCH_CUDA_ALLOC_CONF"
        && value.Contains("cudaMallocAsync", StringComparison.Ordinal);

    /// <summary>Returns the warning about removed variables. Null if their values are those that divco sets itself.</summary>
    internal static string? Describe(IEnumerable<(string Name, string Value)> removed)
    {
        // A user's own loop needs a trial's values to get its bits. If the processor leaves a choice, divco run names it.
        var own = List(usesAvx512: false).Concat(List(CpuInstructions.HasAvx512));

        // Job scripts and libraries set OpenMP's variables as a matter of course.
        var ignored = removed
            .Except(own)
            .Where(one => !IsOfOpenMp(one.Name))
            .Select(one => $"{one.Name}={one.Value}")
            .Order(StringComparer.Ordinal);
        var hasLimit = ignored.Any(one => one.StartsWith("CUDNN_CONV_WSCAP_DBG=", StringComparison.Ordinal));
        var advice = hasLimit ? ". To limit cuDNN's workspace for your loop, set trial.cudnn_workspace_mib" : "";
        return ignored.Any()
            ? $"divco ignores {string.Join(", ", ignored)}, because variables that choose kernels would change the weights; unset them to remove this warning{advice}"
            : null;
    }

    private static bool IsOfOpenMp(string name) =>
        name != DuplicateOpenMp && _openMpPrefixes.Any(prefix => name.StartsWith(prefix, StringComparison.Ordinal));
}
