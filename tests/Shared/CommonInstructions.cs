using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;

namespace DivCo.Tests;

/// <summary>AVX2 for all processes of a test program, so that <c>divco run</c> gives the hashes of servers and the recorded ones on any processor.</summary>
internal static class CommonInstructions
{
    [ModuleInitializer]
    [SuppressMessage("Usage", "CA2255", Justification = "Must come before any test loads libtorch or starts divco.")]
    internal static void Use() => Environment.SetEnvironmentVariable("DIVCO_CPU_INSTRUCTIONS", "avx2");
}
