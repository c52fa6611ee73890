using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// Bearer tokens of the public API. A token file has a line for each token: <c>name role sha256:hex</c>, with <c>until=time</c> if the token expires.
/// The file contains hashes, not the tokens themselves. A hash without salt is enough, because a token of 32 random bytes can't be guessed.
/// </summary>
public static class AccessToken
{
    private const int Bytes = 32;
    private const string Prefix = "divco_";
    private const string HashPrefix = "sha256:";
    public const string TimeFormat = "yyyy-MM-dd'T'HH:mm:ss'Z'";

    /// <summary>Creates a token.</summary>
    /// <param name="randomness">32 bytes from a cryptographic random number generator.</param>
    public static string Create(ReadOnlySpan<byte> randomness)
    {
        ArgumentOutOfRangeException.ThrowIfNotEqual(randomness.Length, Bytes, nameof(randomness));
        return Prefix + Base64Url.EncodeToString(randomness);
    }

    /// <summary>Returns the hash that a token file stores: <c>sha256:</c> and 64 lower-case hexadecimal digits.</summary>
    public static string Hash(string token) =>
        HashPrefix + Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(token)));

    public static bool IsHash(string text) => Regex.IsMatch(text, $@"\A{HashPrefix}[0-9a-f]{{64}}\z");

    /// <summary>Returns the role with this name, in any case. Null if there is none.</summary>
    public static AccessRole? ParseRole(string name) =>
        name.All(char.IsAsciiLetter) && Enum.TryParse<AccessRole>(name, ignoreCase: true, out var role) ? role : null;

    /// <summary>Returns the line for a token file.</summary>
    /// <param name="until">Expiry time. Fractions of a second are dropped. Null if the token never expires.</param>
    public static string CreateLine(string name, AccessRole role, string token, DateTimeOffset? until = null)
    {
        var line = $"{name} {role.ToString().ToLowerInvariant()} {Hash(token)}";
        return until is { } end ? $"{line} until={end.UtcDateTime.ToString(TimeFormat)}" : line;
    }
}
