using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;
using System.Text;

namespace DivCo.Platform;

/// <summary>
/// The hardware classes of trials whose step runs in Python. They need no libtorch, and so name no software: a checkpoint's proof checks that.
/// </summary>
public static class ChildHardware
{
    /// <summary>Returns the class of a device of this machine.</summary>
    /// <param name="gpu">A description of everything about the GPU that affects its results. Null for a CPU thread.</param>
    /// <exception cref="TorchUnusableException">The value of <see cref="CpuInstructions.Variable"/> isn't allowed here.</exception>
    public static string DescribeClass(string? gpu) => DescribeClass(gpu, CpuInstructions.Wanted);

    /// <summary>Returns the class of a device whose child gets other instructions than this process has.</summary>
    public static string DescribeClass(string? gpu, string? instructions)
    {
        // MKL chooses kernels by the maker, and oneDNN by the caches. The host of a GPU only draws weights and prepares rows.
        var processor = $"{ReadInstructions(instructions)}; made by {ReadMaker()}";
        return gpu is null
            ? $"cpu {processor}; caches {ProcessorCaches.Describe()}; Python"
            : $"{gpu}; host {processor}; Python";
    }

    private static string ReadInstructions(string? wanted)
    {
        if (CpuInstructions.UsesAvx512(wanted, CpuInstructions.HasAvx512))
        {
            return "avx512";
        }

        return Avx2.IsSupported && Fma.IsSupported ? "avx2" : "baseline";
    }

    private static string ReadMaker()
    {
        var (_, first, third, second) = X86Base.CpuId(0, 0);
        return Encoding.ASCII.GetString(MemoryMarshal.AsBytes<int>([first, second, third])).Trim();
    }
}
