using System.Buffers.Binary;
using System.Numerics;
using Google.Protobuf;

namespace DivCo.Cluster.Results;

/// <summary>
/// A TensorBoard event file: length-prefixed protobuf records with checksums. Each instance rewrites the file from the start.
/// The same events give the same bytes, so a running TensorBoard doesn't notice the rewrite.
/// </summary>
#pragma warning disable CA1001 // A MemoryStream has nothing to dispose of.
internal sealed class EventFile
#pragma warning restore CA1001
{
    // Field numbers of TensorBoard's messages Event, Summary, Summary.Value and Summary.Image.
    private const int WallTime = 1,
        Step = 2,
        FileVersion = 3,
        Summary = 5;
    private const int Value = 1,
        Tag = 1,
        SimpleValue = 2,
        Image = 4;
    private const int Height = 1,
        Width = 2,
        ColourSpace = 3,
        Encoded = 4;

    private readonly string _path;
    private readonly MemoryStream _records = new();
    private bool _begun;

    public EventFile(string folder)
    {
        _path = Path.Combine(folder, "events.out.tfevents.0000000001.divco");
        Add(0, null, (writer, _) => WriteField(writer, FileVersion, "brain.Event:2"));
    }

    /// <summary>Adds the metrics of a step, except values that are NaN or infinite.</summary>
    public void Add(int step, DateTimeOffset? at, IReadOnlyDictionary<string, double> metrics) =>
        Add(step, at, (writer, message) => WriteField(
                writer,
                Summary,
                message(summary =>
                {
                    foreach (
                        var (name, number) in metrics
                            .Where(metric => double.IsFinite(metric.Value))
                            .OrderBy(metric => metric.Key, StringComparer.Ordinal)
                    )
                    {
                        WriteField(
                            summary,
                            Value,
                            message(value =>
                            {
                                WriteField(value, Tag, name);
                                value.WriteTag(SimpleValue, WireFormat.WireType.Fixed32);
                                value.WriteFloat((float)number);
                            })
                        );
                    }
                })
            ));

    public void AddPicture(int step, DateTimeOffset at, byte[] png) => Add(step, at, (writer, message) => WriteField(
                writer,
                Summary,
                message(summary =>
                    WriteField(
                        summary,
                        Value,
                        message(value =>
                        {
                            WriteField(value, Tag, "samples");
                            WriteField(
                                value,
                                Image,
                                message(image =>
                                {
                                    // Read the width and the height from the PNG header.
                                    WriteField(
                                        image,
                                        Height,
                                        png.Length >= 24 ? BinaryPrimitives.ReadInt32BigEndian(png.AsSpan(20)) : 0
                                    );
                                    WriteField(
                                        image,
                                        Width,
                                        png.Length >= 24 ? BinaryPrimitives.ReadInt32BigEndian(png.AsSpan(16)) : 0
                                    );
                                    WriteField(image, ColourSpace, 3);
                                    WriteField(image, Encoded, png);
                                })
                            );
                        })
                    )
                )
            ));

    public async Task Flush()
    {
        if (_records.Length == 0)
        {
            return;
        }

        Directory.CreateDirectory(Path.GetDirectoryName(_path)!);
        await using var file = new FileStream(_path, FileMode.OpenOrCreate, FileAccess.Write, FileShare.ReadWrite);
        file.Position = _begun ? file.Length : 0;
        _records.WriteTo(file);
        if (!_begun)
        {
            file.SetLength(file.Position);
        }

        (_begun, _records.Position) = (true, 0);
        _records.SetLength(0);
    }

    private void Add(
        int step,
        DateTimeOffset? at,
        Action<CodedOutputStream, Func<Action<CodedOutputStream>, byte[]>> fill
    )
    {
        var data = EncodeMessage(writer =>
        {
            writer.WriteTag(WallTime, WireFormat.WireType.Fixed64);
            writer.WriteDouble((at?.ToUnixTimeMilliseconds() ?? 0) / 1e3);
            WriteField(writer, Step, step);
            fill(writer, EncodeMessage);
        });
        Span<byte> head = stackalloc byte[12];
        BinaryPrimitives.WriteInt64LittleEndian(head, data.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(head[8..], Checksum(head[..8]));
        _records.Write(head);
        _records.Write(data);
        BinaryPrimitives.WriteUInt32LittleEndian(head, Checksum(data));
        _records.Write(head[..4]);
    }

    /// <summary>
    /// Returns the masked CRC-32C that TFRecord files use. The mask (rotate and
    /// add) keeps checksums reliable for data that itself contains checksums.
    /// </summary>
    private static uint Checksum(ReadOnlySpan<byte> data)
    {
        var crc = uint.MaxValue;
        foreach (var one in data)
        {
            crc = BitOperations.Crc32C(crc, one);
        }

        return BitOperations.RotateRight(~crc, 15) + 0xA282EAD8;
    }

    private static byte[] EncodeMessage(Action<CodedOutputStream> fill)
    {
        using var bytes = new MemoryStream();
        using (var writer = new CodedOutputStream(bytes, leaveOpen: true))
        {
            fill(writer);
        }

        return bytes.ToArray();
    }

    private static void WriteField(CodedOutputStream writer, int field, byte[] bytes)
    {
        writer.WriteTag(field, WireFormat.WireType.LengthDelimited);
        writer.WriteBytes(UnsafeByteOperations.UnsafeWrap(bytes));
    }

    private static void WriteField(CodedOutputStream writer, int field, string text)
    {
        writer.WriteTag(field, WireFormat.WireType.LengthDelimited);
        writer.WriteString(text);
    }

    private static void WriteField(CodedOutputStream writer, int field, int number)
    {
        writer.WriteTag(field, WireFormat.WireType.Varint);
        writer.WriteInt32(number);
    }
}
