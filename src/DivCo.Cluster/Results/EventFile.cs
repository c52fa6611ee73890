using System.Buffers.Binary;
using System.Numerics;
using DivCo.Formats;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using static DivCo.Cluster.Results.TensorBoardSummary.Types;

namespace DivCo.Cluster.Results;

/// <summary>
/// A TensorBoard event file: length-prefixed protobuf records with checksums. Each instance rewrites the file from the start.
/// The same events give the same bytes, so a running TensorBoard doesn't notice the rewrite.
/// </summary>
#pragma warning disable CA1001 // A MemoryStream has nothing to dispose of.
internal sealed class EventFile
#pragma warning restore CA1001
{
    private const int MaxWaitingBytes = 1 << 19;

    private readonly string _path;
    private readonly MemoryStream _records = new();

    /// <summary>Number of bytes that this instance has written over the old file. Null once it has cut off the rest.</summary>
    private long? _rewritten = 0;

    public EventFile(string folder)
    {
        _path = Path.Combine(folder, "events.out.tfevents.0000000001.divco");
        AddRecord(new TensorBoardEvent { FileVersion = "brain.Event:2" });
    }

    public void Add(int step, DateTimeOffset? at, IReadOnlyDictionary<string, double> metrics)
    {
        var ordered = metrics.OrderBy(metric => metric.Key, StringComparer.Ordinal);
        AddEvent(step, at, ordered.Select(metric => new Entry { Tag = metric.Key, Number = (float)metric.Value }));
    }

    public void AddPicture(int step, DateTimeOffset at, byte[] png)
    {
        int ReadHeader(int offset) => png.Length >= 24 ? BinaryPrimitives.ReadInt32BigEndian(png.AsSpan(offset)) : 0;
        var image = new Image { Channels = 3, Png = ByteString.CopyFrom(png) };
        image.Width = ReadHeader(16);
        image.Height = ReadHeader(20);
        AddEvent(step, at, new Entry { Tag = "samples", Image = image });
    }

    /// <summary>Adds a trial's settings, for TensorBoard's table of hyperparameters.</summary>
    public void AddSettings(IEnumerable<(string Path, Value Value)> settings)
    {
        var content = new Hyperparameters { Start = new() };
        content.Start.Settings.Add(settings.ToDictionary());
        var entry = new Entry { Tag = "_hparams_/session_start_info", Metadata = new() };
        entry.Tensor = new() { Type = 1 };
        entry.Metadata.Plugin = new() { Name = "hparams", Content = content };
        AddEvent(0, null, entry);
    }

    /// <summary>Writes the events if many are waiting. Call <see cref="Flush"/> after the last one.</summary>
    /// <inheritdoc cref="Flush" path="/param"/>
    public Task FlushIfFull(SweepClaim? claim) =>
        _records.Length < MaxWaitingBytes ? Task.CompletedTask : Write(claim, isLast: false);

    /// <param name="claim">The right to write into the sweep's folder. Null to write without a check.</param>
    public Task Flush(SweepClaim? claim = null) =>
        _records.Length == 0 && _rewritten is null ? Task.CompletedTask : Write(claim, isLast: true);

    private async Task Write(SweepClaim? claim, bool isLast)
    {
        await claim.WriteAsync(_path, async pinned =>
        {
            Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
            await using var file = new FileStream(pinned, FileMode.OpenOrCreate, FileAccess.Write, FileShare.ReadWrite);
            file.Position = _rewritten ?? file.Length;
            _records.WriteTo(file);
            if (isLast && _rewritten is not null)
            {
                file.SetLength(file.Position);
            }
        });
        _rewritten = isLast ? null : _rewritten + _records.Length;
        _records.Position = 0;
        _records.SetLength(0);
        _records.Capacity = 0; // the sweep keeps this object after the trial has ended
    }

    private void AddEvent(int step, DateTimeOffset? at, params IEnumerable<Entry> entries) =>
        AddRecord(
            new TensorBoardEvent
            {
                WallTime = (at?.ToUnixTimeMilliseconds() ?? 0) / 1e3,
                Step = step,
                Summary = new() { Entries = { entries } },
            }
        );

    private void AddRecord(TensorBoardEvent record)
    {
        var data = record.ToByteArray();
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
}
