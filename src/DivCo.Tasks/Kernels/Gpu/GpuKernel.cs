using System.Text.Json;
using ILGPU;
using ILGPU.Backends.EntryPoints;
using ILGPU.Backends.PTX;
using ILGPU.IR;
using ILGPU.Runtime;
using ILGPU.Runtime.Cuda;

namespace DivCo.Tasks.Kernels;

/// <summary>A method that runs on a GPU, in each thread of each block. It has one argument, and uses no atomics.</summary>
internal sealed class GpuKernel(string name, Delegate method)
{
    /// <summary>The most threads of a block.</summary>
    public const int MostThreads = 512;

    /// <summary>The PTX of all kernels by their names. The build writes this file: see <c>.build/TranslateKernels.cs</c>.</summary>
    private static readonly Lazy<Dictionary<string, string>> _shipped = new(() =>
    {
        using var file = File.OpenRead(Path.Combine(AppContext.BaseDirectory, "gpu-kernels.json"));
        return JsonSerializer.Deserialize<Dictionary<string, string>>(file)!;
    });

    public static GpuKernel Philox { get; } = new("divco_philox", PhiloxKernel.Run);

    public static IReadOnlyList<GpuKernel> All { get; } =
    [Philox, .. NormKernels.All.SelectMany(kernels => (GpuKernel[])[kernels.Forward, kernels.Backward])];

    /// <summary>The name in profiles and in errors.</summary>
    public string Name => name;

    public Delegate Method => method;

    /// <summary>The method in PTX, with the entry <see cref="Name"/>. The driver compiles that for any GPU from Maxwell on.</summary>
    public string Ptx => _shipped.Value[Name];

    /// <summary>Translates the method to PTX. That takes seconds, so only the build does it.</summary>
    public string Translate()
    {
        using var context = Context.Create(builder =>
        {
            builder.Optimize(OptimizationLevel.O1).Inlining(InliningMode.Aggressive);
            GpuMemory.Register(builder.GetIntrinsicManager());
        });
        using var backend = new PTXBackend(context, CudaArchitecture.SM_50, CudaInstructionSet.ISA_60, nvvmAPI: null!);
        var entry = EntryPointDescription.FromExplicitlyGroupedKernel(Method.Method);
        var limits = new KernelSpecialization(MostThreads, minNumGroupsPerMultiprocessor: null);
        var compiled = (PTXCompiledKernel)backend.Compile(entry, limits);
        return compiled.PTXAssembly.Replace(compiled.Name, Name, StringComparison.Ordinal);
    }
}

/// <summary>A device that runs <see cref="GpuKernel"/>s in the order of their launches.</summary>
internal interface IKernelLauncher
{
    /// <summary>The most threads of a block on this device.</summary>
    int MostThreads { get; }

    void Launch<TArgument>(GpuKernel kernel, int blocks, int threads, TArgument argument)
        where TArgument : unmanaged;
}
