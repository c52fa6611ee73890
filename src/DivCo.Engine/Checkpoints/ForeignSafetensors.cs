using System.Numerics;
using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Formats;
using JsonEntry = DivCo.Engine.Checkpoints.SafetensorsHeader.JsonEntry;

namespace DivCo.Engine.Checkpoints;

/// <summary>
/// Reader for a user's safetensors file, with the header of any writer: metadata, white space, and any names in any order. Checkpoints need
/// <see cref="Safetensors"/>, because their hashes depend on the canonical form.
/// </summary>
public static class ForeignSafetensors
{
    /// <summary>The limit of the format.</summary>
    private const int MaxHeaderBytes = 100_000_000;

    /// <summary>Reads a file that fits into an array. Converts all floating-point types to float32, as <c>Tensor.float()</c> does.</summary>
    /// <exception cref="InvalidDataException">The file is invalid, or has tensors of another type. The message says why.</exception>
    public static IReadOnlyList<TensorRecord> Read(Stream file)
    {
        var header = Safetensors.ReadHeaderBytes(file, file.Length, MaxHeaderBytes);
        var data = new byte[file.Length - file.Position];
        file.ReadExactly(data);

        List<TensorRecord> tensors = [];
        long offset = 0;
        foreach (var (name, entry) in ParseHeader(header))
        {
            if (entry.DataOffsets is not [var begin, var end] || begin != offset || end < begin || end > data.Length)
            {
                throw new InvalidDataException(
                    $"tensor {name} has data_offsets [{string.Join(',', entry.DataOffsets.Take(3))}], but its data must begin at {offset}, and end by {data.Length}"
                );
            }

            var values = Convert(name, entry.Dtype, data.AsSpan((int)begin..(int)end));
            if (SafetensorsHeader.LengthOf(entry.Shape) != values.Length)
            {
                throw new InvalidDataException($"tensor {name} has {values.Length} values, which don't fit its shape");
            }

            tensors.Add(new(name, entry.Shape, values));
            offset = end;
        }

        return offset == data.Length
            ? tensors
            : throw new InvalidDataException($"header describes {offset} bytes of data, but {data.Length} follow it");
    }

    /// <summary>Returns the tensors in the order of their data, with names that a message can show.</summary>
    private static List<(string Name, JsonEntry Entry)> ParseHeader(byte[] header)
    {
        try
        {
            return
            [
                .. from member in UntrustedJson.Parse<Dictionary<string, JsonElement>>(header, UntrustedJson.Stored)
                where member.Key != "__metadata__"
                let entry = UntrustedJson.Parse<JsonEntry>(
                    JsonMarshal.GetRawUtf8Value(member.Value),
                    UntrustedJson.Stored
                )
                orderby entry.DataOffsets.FirstOrDefault(), entry.DataOffsets.LastOrDefault()
                select (Violation.Shorten(member.Key), entry),
            ];
        }
        catch (InvalidDataException e)
        {
            // The parser's message names types of .NET.
            throw new InvalidDataException(
                "is damaged, or no safetensors file: its header must be JSON with a dtype, a shape and data_offsets for each tensor",
                e
            );
        }
    }

    private static float[] Convert(string name, string dtype, ReadOnlySpan<byte> data) =>
        dtype switch
        {
            "F32" when data.Length % 4 == 0 => Convert<float>(data),
            "F64" when data.Length % 8 == 0 => Convert<double>(data),
            "F16" when data.Length % 2 == 0 => Convert<Half>(data),
            "BF16" when data.Length % 2 == 0 => Convert<BFloat16>(data),
            _ => throw new InvalidDataException(
                $"tensor {name} has {data.Length} bytes of dtype {Violation.Shorten(dtype)}; expected values of F32, F64, F16 or BF16"
            ),
        };

    private static float[] Convert<T>(ReadOnlySpan<byte> data)
        where T : struct, IFloatingPoint<T> =>
        Array.ConvertAll(MemoryMarshal.Cast<byte, T>(data).ToArray(), float.CreateTruncating);
}
