using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.Intrinsics.X86;

namespace DivCo.Tests;

/// <summary>
/// Makes a child process compute like a processor of the other maker: like AMD's on Intel's, and like Intel's on AMD's. MKL alone causes the
/// difference. It chooses kernels by three functions, which a preloaded library replaces.
/// </summary>
internal static class OtherMaker
{
    private const string Library = "libothermaker.so";

    // "Genu", the start of GenuineIntel.
    private const int IntelSignature = 0x756E6547;

    /// <summary>True if MKL chooses Intel's kernels in this process.</summary>
    public static bool UsesIntelKernels => IsIntel != IsPreloaded;

    private static bool IsIntel => X86Base.CpuId(0, 0).Ebx == IntelSignature;

    private static bool IsPreloaded =>
        Environment.GetEnvironmentVariable("LD_PRELOAD")?.Contains(Library, StringComparison.Ordinal) == true;

    /// <summary>Builds the library in a folder, and returns the value for LD_PRELOAD. Skips the test if there is no C compiler.</summary>
    public static string Build(string folder)
    {
        var source = Path.Combine(folder, "other_maker.c");
        var library = Path.Combine(folder, Library);
        File.WriteAllText(
            source,
            $$"""
            int mkl_serv_intel_cpu_true(void) { return {{Convert.ToInt32(!IsIntel)}}; }
            int mkl_serv_intel_cpu(void) { return {{Convert.ToInt32(!IsIntel)}}; }
            int mkl_serv_cpuiszen(void) { return {{Convert.ToInt32(IsIntel)}}; }
            """
        );
        try
        {
            using var compiler = Process.Start("cc", ["-shared", "-fPIC", "-o", library, source]);
            compiler.WaitForExit();
            Assert.Equal(0, compiler.ExitCode);
        }
        catch (Win32Exception)
        {
            Assert.Skip("there is no C compiler here (cc)");
        }

        return library;
    }
}
