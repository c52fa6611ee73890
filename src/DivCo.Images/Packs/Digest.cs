using System.Runtime.InteropServices;
using System.Security.Cryptography;

namespace DivCo.Images.Packs;

/// <summary>A SHA-256 hash as a value, with the same layout as in a file.</summary>
internal readonly record struct Digest(ulong First, ulong Second, ulong Third, ulong Fourth)
{
    public static Digest Of(ReadOnlySpan<byte> bytes) => MemoryMarshal.Read<Digest>(SHA256.HashData(bytes));

    public static Digest Of(string text) => Of(System.Text.Encoding.UTF8.GetBytes(text));

    public override string ToString() => Convert.ToHexStringLower(MemoryMarshal.AsBytes<Digest>([this]));
}
