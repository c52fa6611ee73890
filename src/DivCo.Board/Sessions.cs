using System.Buffers;
using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;

namespace DivCo.Board;

/// <summary>
/// Sessions of logged-in browsers. The browser keeps a random secret, and the store keeps the user's token, encrypted with this secret. So nobody
/// can get the token from the store or the secret alone. When a session is removed from the store, its secret is useless, even if somebody copied it.
/// </summary>
public sealed class Sessions(ITicketStore store)
{
    private const int SecretBytes = 32,
        TagBytes = 16;

    private static readonly int _secretLength = Base64Url.GetEncodedLength(SecretBytes);

    /// <summary>Creates a login address for a browser. It works once, and only within <see cref="Ticket.KeyAge"/>.</summary>
    /// <returns>The login address, relative to the board's root.</returns>
    public async Task<string> AddressFor(string token) => $"login?key={await Issue(token, isKey: true)}";

    /// <summary>Starts a session.</summary>
    /// <returns>The session's secret, for the browser.</returns>
    internal Task<string> Begin(string token) => Issue(token, isKey: false);

    /// <summary>Returns the token of a session. Null if the session doesn't exist or has ended.</summary>
    internal Task<string?> Find(string? secret) => Open(secret, store.Use);

    /// <summary>Returns the token of a login key, which then can't be used again. Null if the key was already used or has expired.</summary>
    internal Task<string?> Redeem(string? key) => Open(key, store.Redeem);

    internal async Task End(string? secret)
    {
        if (Decode(secret) is { } bytes)
        {
            await store.Remove(IdOf(bytes));
        }
    }

    private async Task<string> Issue(string token, bool isKey)
    {
        var secret = RandomNumberGenerator.GetBytes(SecretBytes);
        await store.Add(IdOf(secret), AccessToken.Hash(token), Encrypt(secret, token), isKey);
        return Base64Url.EncodeToString(secret);
    }

    private static async Task<string?> Open(string? secret, Func<string, Task<byte[]?>> find) =>
        Decode(secret) is { } bytes && await find(IdOf(bytes)) is { } token ? Decrypt(bytes, token) : null;

    /// <summary>Decodes a secret. Null if the text isn't a valid secret.</summary>
    private static byte[]? Decode(string? secret)
    {
        var bytes = new byte[SecretBytes];
        return
            secret?.Length == _secretLength
            && Base64Url.DecodeFromChars(secret, bytes, out _, out var length) == OperationStatus.Done
            && length == SecretBytes
            ? bytes
            : null;
    }

    /// <summary>
    /// Returns the id of a secret's ticket in the store. It's a hash, so that an attacker can't guess the secret from the time that lookups take.
    /// </summary>
    private static string IdOf(byte[] secret) => Convert.ToHexStringLower(Derive(secret, "id"));

    /// <returns>The authentication tag, followed by the encrypted token.</returns>
    private static byte[] Encrypt(byte[] secret, string token)
    {
        var text = Encoding.UTF8.GetBytes(token);
        var result = new byte[TagBytes + text.Length];
        using var aes = new AesGcm(Derive(secret, "token"), TagBytes);
        aes.Encrypt(Nonce, text, result.AsSpan(TagBytes), result.AsSpan(0, TagBytes));
        return result;
    }

    private static string Decrypt(byte[] secret, byte[] encrypted)
    {
        var text = new byte[encrypted.Length - TagBytes];
        using var aes = new AesGcm(Derive(secret, "token"), TagBytes);
        aes.Decrypt(Nonce, encrypted.AsSpan(TagBytes), encrypted.AsSpan(0, TagBytes), text);
        return Encoding.UTF8.GetString(text);
    }

    /// <summary>Constant nonce, which is safe here, because each secret encrypts only one token.</summary>
    private static byte[] Nonce => new byte[AesGcm.NonceByteSizes.MaxSize];

    private static byte[] Derive(byte[] secret, string purpose) =>
        HKDF.DeriveKey(HashAlgorithmName.SHA256, secret, SecretBytes, info: Encoding.UTF8.GetBytes($"divco {purpose}"));
}
