using System.Security.Cryptography;
using System.Text;

namespace DivCo.Sweeps.Settings;

/// <summary>A signature that shows who has written a text. So a <see cref="Trust"/> needs one mark for each writer, instead of one for each checkpoint.</summary>
/// <param name="Signer">The writer's public key.</param>
public sealed record Seal(string Signer, string Signature)
{
    /// <param name="secret">A text that nobody can guess. It decides the signer.</param>
    internal static Seal Create(string secret, string text)
    {
        var privateKey = SHA256.HashData(Encoding.UTF8.GetBytes($"seal {secret}"));
        using var key = ECDsa.Create(new ECParameters { Curve = ECCurve.NamedCurves.nistP256, D = privateKey });
        var signature = key.SignData(Encoding.UTF8.GetBytes(text), HashAlgorithmName.SHA256);
        return new(Convert.ToHexStringLower(key.ExportSubjectPublicKeyInfo()), Convert.ToHexStringLower(signature));
    }

    internal bool Covers(string text)
    {
        try
        {
            using var key = ECDsa.Create();
            key.ImportSubjectPublicKeyInfo(Convert.FromHexString(Signer), out _);
            var signature = Convert.FromHexString(Signature);
            return key.VerifyData(Encoding.UTF8.GetBytes(text), signature, HashAlgorithmName.SHA256);
        }
        catch (Exception e) when (e is CryptographicException or FormatException)
        {
            return false;
        }
    }
}
