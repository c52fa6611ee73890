using System.Security.Cryptography;
using DivCo.Collectives.Exchange;

namespace DivCo.Collectives.Tests;

/// <summary>
/// A fake training state of any length. It takes little memory, because it repeats
/// one random block of 1 MiB and 13 bytes. It also counts the bytes that were sent.
/// </summary>
internal sealed class OfferedState
{
    public const string Source = "silo/cpu000";
    public const string Trial = "sweep/0";

    private readonly byte[] _block = new byte[(1 << 20) + 13];
    private long _written;

    public OfferedState(long bytes)
    {
        Bytes = bytes;
        new Random(1).NextBytes(_block);
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        foreach (var piece in Pieces())
        {
            hash.AppendData(piece.Span);
        }

        _written = 0;
        Sha256 = Convert.ToHexStringLower(hash.GetCurrentHash());
    }

    public long Bytes { get; }

    public string Sha256 { get; }

    public StateOffer Offer => new(Source, Bytes, Pieces());

    /// <summary>Bytes written by all transfers.</summary>
    public long Written => Interlocked.Read(ref _written);

    private IEnumerable<ReadOnlyMemory<byte>> Pieces()
    {
        for (var left = Bytes; left > 0; left -= _block.Length)
        {
            var piece = _block.AsMemory(0, (int)Math.Min(_block.Length, left));
            Interlocked.Add(ref _written, piece.Length);
            yield return piece;
        }
    }
}
