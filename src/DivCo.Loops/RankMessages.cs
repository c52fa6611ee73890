using System.Buffers.Binary;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Children;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Formats;

namespace DivCo.Loops;

/// <summary>The small messages between the ranks of a Python step. All ranks must make the same calls in the same order.</summary>
/// <param name="readStep">Returns the number of completed steps.</param>
internal sealed class RankMessages(Communicator communicator, Func<long> readStep)
{
    private const int MaxBytes = 16 << 20;

    private static readonly JsonSerializerOptions _json = new()
    {
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };

    /// <summary>The bytes that each rank sends. It grows with the longest message, so that a message rarely needs a second round trip.</summary>
    private int _capacity = 1 << 10;

    /// <summary>Returns the position of the next collective in the current step.</summary>
    /// <param name="least">The lowest number that it may have.</param>
    public Operation Next(int least = 0)
    {
        var first = new Operation(readStep(), least);
        var last = communicator.LastOperation;
        return last < first ? first : last with { Number = last.Number + 1 };
    }

    /// <summary>Sends a message to all ranks, and returns the messages of all ranks.</summary>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public T[] Gather<T>(T own)
        where T : class
    {
        var text = JsonSerializer.SerializeToUtf8Bytes(own, _json);
        if (text.Length > MaxBytes)
        {
            throw new ChildException(
                ChildFault.Crash,
                $"the results of the loop's Python process have {text.Length} bytes"
            );
        }

        var records = GatherStarts(text);
        while (records.Max(ReadLength) is var longest && longest > _capacity)
        {
            _capacity = 2 * longest;
            records = GatherStarts(text);
        }

        return [.. records.Select(one => UntrustedJson.Parse<T>(one.AsSpan(sizeof(int), ReadLength(one)), _json))];
    }

    private static int ReadLength(byte[] record) =>
        Math.Clamp(BinaryPrimitives.ReadInt32LittleEndian(record), 0, MaxBytes);

    /// <summary>Gathers the length of each rank's text, and as much of the text as fits.</summary>
    private IReadOnlyList<byte[]> GatherStarts(byte[] text)
    {
        var record = new byte[sizeof(int) + _capacity];
        BinaryPrimitives.WriteInt32LittleEndian(record, text.Length);
        text.AsSpan(0, Math.Min(text.Length, _capacity)).CopyTo(record.AsSpan(sizeof(int)));
        return communicator.GatherRecords(Next(), record, _ => record.Length);
    }
}
