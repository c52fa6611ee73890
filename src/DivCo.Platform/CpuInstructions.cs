using System.Runtime.Intrinsics.X86;

namespace DivCo.Platform;

/// <summary>
/// Selects the widest CPU instructions that training uses. AVX-512 trains up to 1.5 times as fast as AVX2, and gives other bits. Servers use AVX2
/// unless <see cref="Variable"/> says otherwise, so that all nodes of a cluster agree. Commands for one machine call <see cref="Select"/>.
/// </summary>
public static class CpuInstructions
{
    /// <summary>The environment variable that selects the instructions of a server.</summary>
    public const string Variable = "DIVCO_CPU_INSTRUCTIONS";

    private const string Avx2Name = "avx2",
        Avx512Name = "avx512";

    /// <summary>True if this processor has all the AVX-512 instructions that training would use.</summary>
    public static bool HasAvx512 => Avx512F.IsSupported && Avx512BW.IsSupported && Avx512DQ.IsSupported;

    /// <summary>Explains how servers train faster on this processor. Null if it lacks AVX-512, or if the user has chosen.</summary>
    public static string? Advice =>
        HasAvx512 && Wanted is null or ""
            ? $"this processor has AVX-512, which divco run uses; if all nodes of a cluster or a job have it, set {Variable}={Avx512Name} there"
            : null;

    /// <summary>The value of <see cref="Variable"/>. Null if it isn't set.</summary>
    public static string? Wanted => Environment.GetEnvironmentVariable(Variable);

    /// <summary>Returns the instructions that <see cref="Select"/> would set.</summary>
    public static string Predict(string? hardwareClass) => Choose(Wanted, hardwareClass, HasAvx512).Name;

    /// <summary>Sets the instructions of this process and its children by <see cref="Choose"/>. Call it before libtorch is loaded.</summary>
    /// <inheritdoc cref="Choose" path="/param"/>
    /// <returns>The instructions and the reason, for users. Null if the processor leaves no choice.</returns>
    public static string? Select(string? hardwareClass)
    {
        var (name, reason) = Choose(Wanted, hardwareClass, HasAvx512);
        Environment.SetEnvironmentVariable(Variable, name);
        return HasAvx512 ? $"computing with the processor's {name} instructions, {reason}" : null;
    }

    /// <summary>Returns the value of <see cref="Variable"/> that gives a hardware class its instructions. Null for the class of a GPU.</summary>
    public static string? FindIn(string? hardwareClass) =>
        Array.Find([Avx2Name, Avx512Name], name =>
            hardwareClass?.StartsWith($"cpu {name};", StringComparison.Ordinal) == true
        );

    /// <summary>Chooses the instructions for work on one machine: the user's, or else those of the checkpoint, or else the fastest.</summary>
    /// <param name="hardwareClass">The class of the checkpoint that the work continues or uses. Null if there is none.</param>
    internal static (string Name, string Reason) Choose(string? wanted, string? hardwareClass, bool hasAvx512)
    {
        if (wanted is { Length: > 0 })
        {
            return (wanted, $"as {Variable} says");
        }

        if (!hasAvx512)
        {
            return (Avx2Name, "because this processor has no AVX-512");
        }

        return FindIn(hardwareClass) is { } trained
            ? (trained, "as the checkpoints did")
            : (
                Avx512Name,
                $"the fastest here; to get the same bits as a cluster or a Slurm job, set {Variable}={Avx2Name}"
            );
    }

    /// <summary>Returns true if this process should train with AVX-512.</summary>
    /// <param name="wanted">The value of <see cref="Variable"/>. Null if it isn't set.</param>
    /// <exception cref="TorchUnusableException">The value isn't allowed, or the processor lacks the instructions.</exception>
    public static bool UsesAvx512(string? wanted, bool hasAvx512) =>
        wanted switch
        {
            null or "" or Avx2Name => false,
            Avx512Name when hasAvx512 => true,
            Avx512Name => throw new TorchUnusableException(
                $"{Variable}={wanted}: this processor has no AVX-512; unset the variable, or use {Avx2Name}"
            ),
            _ => throw new TorchUnusableException($"{Variable}={wanted}: expected {Avx2Name} or {Avx512Name}"),
        };
}
