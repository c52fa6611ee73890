using System.Buffers.Binary;
using System.Runtime.InteropServices;
using DivCo.Platform;

namespace DivCo.Engine.Checkpoints;

/// <summary>
/// Reader and writer for safetensors files in canonical form. The same tensors always give the same bytes, whatever their order in the list, so the
/// SHA-256 of the file identifies the weights. Layout: header length (8 bytes, little-endian), JSON header, float32 data (little-endian).
/// </summary>
public static class Safetensors
{
    private const int LengthBytes = sizeof(ulong);

    /// <summary>Writes <paramref name="tensors"/> in ordinal order of their names.</summary>
    /// <exception cref="ArgumentException">A name is invalid or used twice, or a shape doesn't match its values.</exception>
    public static void Write(Stream destination, IReadOnlyList<TensorRecord> tensors)
    {
        TensorRecord[] ordered = [.. tensors.OrderBy(tensor => tensor.Name, StringComparer.Ordinal)];
        for (int i = 0; i < ordered.Length; i++)
        {
            Check(ordered[i], i > 0 ? ordered[i - 1].Name : null);
        }

        destination.Write(
            EncodeHeader(ordered.Select(tensor => new SafetensorsHeader.Entry(tensor.Name, tensor.Shape)))
        );
        foreach (TensorRecord tensor in ordered)
        {
            foreach ((int start, int length) in Pieces.Of(tensor.Values.Length))
            {
                destination.Write(MemoryMarshal.AsBytes(tensor.Values.Span.Slice(start, length)));
            }
        }
    }

    /// <summary>
    /// Reads a file of exactly <paramref name="length"/> bytes. Accepts only the output of <see cref="Write"/>. Never allocates more than
    /// <paramref name="length"/> bytes, even if the file is damaged.
    /// </summary>
    /// <exception cref="InvalidDataException">The file is invalid. The message says why.</exception>
    public static IReadOnlyList<TensorRecord> Read(Stream source, long length)
    {
        List<TensorRecord> tensors = [];
        foreach (SafetensorsHeader.Entry entry in ReadHeader(source, length))
        {
            float[] values = GC.AllocateUninitializedArray<float>(entry.Length);
            ReadValues(source, values);
            tensors.Add(new TensorRecord(entry.Name, entry.Shape, values));
        }

        return tensors;
    }

    /// <summary>Returns the start of a file: the length of the header, and the header.</summary>
    public static byte[] EncodeHeader(IEnumerable<SafetensorsHeader.Entry> entries)
    {
        byte[] header = SafetensorsHeader.Encode(entries);
        if (header.Length > SafetensorsHeader.MaxBytes)
        {
            throw new ArgumentException(
                $"the tensors need a header of {header.Length} bytes; at most {SafetensorsHeader.MaxBytes} are allowed",
                nameof(entries)
            );
        }

        Span<byte> length = stackalloc byte[LengthBytes];
        BinaryPrimitives.WriteUInt64LittleEndian(length, (ulong)header.Length);
        return [.. length, .. header];
    }

    /// <summary>Reads the start of a file of exactly <paramref name="length"/> bytes. The values of the returned tensors follow, in this order.</summary>
    /// <param name="anyType">True to accept tensors of other types than float32.</param>
    public static IReadOnlyList<SafetensorsHeader.Entry> ReadHeader(Stream source, long length, bool anyType = false)
    {
        byte[] header = ReadHeaderBytes(source, length, SafetensorsHeader.MaxBytes);
        return SafetensorsHeader.Decode(header, length - LengthBytes - header.Length, anyType);
    }

    /// <summary>Returns the JSON of a header as it is.</summary>
    internal static byte[] ReadHeaderBytes(Stream source, long length, int mostBytes)
    {
        if (length < LengthBytes)
        {
            throw new InvalidDataException(
                $"file has {length} bytes, fewer than the {LengthBytes} that hold the header's length"
            );
        }

        Span<byte> prefix = stackalloc byte[LengthBytes];
        ReadExactly(source, prefix);
        ulong headerBytes = BinaryPrimitives.ReadUInt64LittleEndian(prefix);
        if (headerBytes > (ulong)mostBytes || (long)headerBytes > length - LengthBytes)
        {
            throw new InvalidDataException(
                $"header length is {headerBytes} bytes in a file of {length} bytes (at most {mostBytes} are allowed)"
            );
        }

        byte[] header = new byte[headerBytes];
        ReadExactly(source, header);
        return header;
    }

    public static void ReadValues(Stream source, Span<float> values)
    {
        foreach ((int start, int length) in Pieces.Of(values.Length))
        {
            ReadExactly(source, MemoryMarshal.AsBytes(values.Slice(start, length)));
        }
    }

    private static void Check(TensorRecord tensor, string? before)
    {
        if (SafetensorsHeader.FindNameError(tensor.Name) is { } fault)
        {
            throw new ArgumentException($"tensor name \"{tensor.Name}\" {fault}", nameof(tensor));
        }

        if (tensor.Name == before)
        {
            throw new ArgumentException($"two tensors are named {before}", nameof(tensor));
        }

        if (SafetensorsHeader.LengthOf(tensor.Shape) != tensor.Values.Length)
        {
            throw new ArgumentException(
                $"tensor {tensor.Name} has {tensor.Values.Length} values, which don't match its shape [{string.Join(',', tensor.Shape)}]",
                nameof(tensor)
            );
        }
    }

    private static void ReadExactly(Stream source, Span<byte> destination)
    {
        if (source.ReadAtLeast(destination, destination.Length, throwOnEndOfStream: false) < destination.Length)
        {
            throw new InvalidDataException("file ended before its data did");
        }
    }
}
