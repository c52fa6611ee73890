using System.Buffers.Binary;

namespace DivCo.EndToEnd.Tests.Fuzz;

/// <summary>Generator of random and almost valid messages. The seed of <paramref name="chance"/> determines all of them.</summary>
internal sealed class Mutation(Random chance)
{
    private const int MaxGarbage = 2048;

    /// <summary>Returns the body of a gRPC request, which consists of messages with their prefixes. Most of the messages are damaged.</summary>
    public byte[] Body(IReadOnlyList<byte[]> messages)
    {
        var body = messages.SelectMany(message => Framed(chance.Next(3) == 0 ? message : Mutate(message)));
        return chance.Next(6) switch
        {
            0 => Garbage(),
            1 => Mutate([.. body]),
            _ => [.. body],
        };
    }

    /// <summary>Makes one to four random changes.</summary>
    public byte[] Mutate(byte[] bytes)
    {
        for (var left = chance.Next(1, 5); left > 0; left--)
        {
            bytes = Once(bytes);
        }

        return bytes;
    }

    public byte[] Garbage()
    {
        var bytes = new byte[chance.Next(MaxGarbage)];
        chance.NextBytes(bytes);
        return bytes;
    }

    /// <summary>Adds gRPC's prefix: the flag for compression and the message's length. The flag and the length are sometimes wrong.</summary>
    private byte[] Framed(byte[] message)
    {
        var frame = new byte[5 + message.Length];
        frame[0] = chance.Next(20) == 0 ? (byte)chance.Next(256) : (byte)0;
        BinaryPrimitives.WriteUInt32BigEndian(
            frame.AsSpan(1),
            chance.Next(20) == 0 ? (uint)chance.NextInt64(uint.MaxValue) : (uint)message.Length
        );
        message.CopyTo(frame, 5);
        return frame;
    }

    private byte[] Once(byte[] bytes)
    {
        if (bytes.Length == 0)
        {
            return Garbage();
        }

        var at = chance.Next(bytes.Length);
        var copy = (byte[])bytes.Clone();
        switch (chance.Next(7))
        {
            case 0:
                copy[at] ^= (byte)(1 << chance.Next(8));
                return copy;
            case 1:
                copy[at] = (byte)chance.Next(256);
                return copy;
            case 2:
                return copy[..at];
            case 3:
                return [.. copy[..at], .. copy[Math.Min(copy.Length, at + chance.Next(1, 9))..]];
            case 4:
                return [.. copy[..at], .. Garbage().Take(chance.Next(64)), .. copy[at..]];
            case 5:
                // Insert the varint with the largest value. If it lands inside another varint, that one becomes too long.
                return [.. copy[..at], 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01, .. copy[at..]];
            default:
                // Insert up to 299 copies of one byte. If the byte begins a nested message, this nests messages very deeply.
                return [.. copy[..at], .. Enumerable.Repeat(copy[at], chance.Next(300)), .. copy[at..]];
        }
    }
}
