namespace DivCo.Engine.Training;

/// <summary>The state of another replica while it arrives: its tensors, and then its <see cref="StateTrailer"/>.</summary>
public sealed record StateTransfer(Stream Source, long Bytes, long Updates, string Sha256, CancellationToken Abort)
{
    /// <summary>Checks that the announced length fits tensors of this size.</summary>
    /// <exception cref="InvalidDataException">It doesn't.</exception>
    public void CheckLength(long tensorBytes)
    {
        if (Bytes - tensorBytes is < StateTrailer.MinBytes or > StateTrailer.MaxBytes)
        {
            throw new InvalidDataException(
                $"The announced state has {Bytes} bytes; expected {tensorBytes} plus at most {StateTrailer.MaxBytes} for losses: it belongs to other networks."
            );
        }
    }

    /// <summary>Discards the tensors, because the receiver has them already.</summary>
    /// <exception cref="InvalidDataException">The stream ends before they do.</exception>
    public void Skip(long tensorBytes)
    {
        var buffer = new byte[1 << 20];
        for (var rest = tensorBytes; rest > 0; )
        {
            var count = Source.Read(buffer, 0, (int)Math.Min(buffer.Length, rest));
            rest -=
                count > 0
                    ? count
                    : throw new InvalidDataException($"The state ended before the {Bytes} bytes announced.");
        }
    }

    /// <summary>Reads the rest of the stream, after tensors of this size.</summary>
    /// <exception cref="InvalidDataException">The rest is damaged, or has another length.</exception>
    public StateTrailer ReadTrailer(long tensorBytes)
    {
        CheckLength(tensorBytes);
        var trailer = new byte[Bytes - tensorBytes];
        if (Source.ReadAtLeast(trailer, trailer.Length, throwOnEndOfStream: false) < trailer.Length)
        {
            throw new InvalidDataException($"The state ended before the {Bytes} bytes announced.");
        }

        var decoded = StateTrailer.Decode(trailer);
        if (Source.ReadByte() >= 0)
        {
            throw new InvalidDataException($"The state has more bytes than the {Bytes} announced.");
        }

        Abort.ThrowIfCancellationRequested();
        return decoded;
    }
}
