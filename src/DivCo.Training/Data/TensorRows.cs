using System.Buffers;
using System.Runtime.InteropServices;
using DivCo.Protocol;
using DivCo.Training.Data.Packs;
using DivCo.Training.RandomNumbers;

namespace DivCo.Training.Data;

/// <summary>A pack of named tensors. It has no images or conditions, so only a user's step can read it, through <see cref="BatchSource"/>.</summary>
public sealed class TensorRows : Dataset
{
    private readonly IReadOnlyList<PackStream> _streams;

    /// <summary>The numbers of each stream's samples in the pack.</summary>
    private readonly int[][] _samples;

    internal TensorRows(PackedImages packed)
        : base(packed.Request.Name, channels: 0, imageSize: default, packed.Facts.Sha256)
    {
        Packed = packed;
        _streams = packed.Index.Description.Streams!;
        _samples = [.. Enumerable.Range(0, _streams.Count).Select(packed.Index.FindSamples)];
    }

    /// <inheritdoc/>
    public override int Conditions => 0;

    internal override long[] ConditionShape => [];

    internal override DatasetKind Kind => DatasetKind.Tensors;

    private protected override PackedImages Packed { get; }

    /// <summary>Returns a line for each stream, and below it one for each tensor, with everything that training does to it.</summary>
    /// <param name="survey">Has the values of the tensors.</param>
    public IEnumerable<string> Describe(SplitSurvey survey)
    {
        foreach (var (number, stream) in _streams.Index())
        {
            var rows = CountText.Format(_samples[number].Length, "row");
            yield return number == 0 ? $"{rows} to train on:" : $"{rows}, drawn independently:";
            foreach (var tensor in stream.Tensors)
            {
                var found = survey.Tensors.Single(one => one.Name == tensor.Name);
                var range = tensor.Range is [var low, var high] ? $" (stored as {low} to {high})" : "";
                yield return $"  {found}{range}{DescribeAxes("cropped", tensor.Cropped)}{DescribeAxes("mirrored", tensor.Mirrored)}";
            }
        }

        static string DescribeAxes(string change, int[] axes) =>
            axes.Length == 0 ? "" : $", {change} at random along axis {string.Join(" and ", axes)}";
    }

    internal override string NameRow(int stream, int index) =>
        Packed.FindFile(_samples[stream][index]) ?? $"row {index}";

    internal override bool IsScaled(string tensor) =>
        _streams.SelectMany(stream => stream.Tensors).Any(one => one.Name == tensor && one.Range is not null);

    internal BatchSource ToBatchSource() => new Source(this);

    internal override IEnumerable<WholeTensor> ListWhole(int index) =>
        from stream in _streams.Index()
        let number = _samples[stream.Index][index % _samples[stream.Index].Length]
        let size = stream.Item.Sizes[Packed.Index.Rows[number].Height]
        from tensor in stream.Item.Tensors.Index()
        where tensor.Item.Cropped.Length > 0
        let whole = tensor.Item with
        {
            Shape = stream.Item.FindStoredShape(tensor.Item, size),
        }
        select new WholeTensor(whole.ToField(), () => ReadWhole(number, tensor.Index, whole));

    internal override void CopyCondition(int condition, Span<float> values) =>
        throw new InvalidOperationException("a pack of tensors has no conditions");

    /// <summary>Reads all samples.</summary>
    /// <exception cref="DatasetException">A sample is damaged, or has a value that isn't finite.</exception>
    internal void CheckSamples()
    {
        for (var number = 0; number < Packed.Index.Rows.Length; number++)
        {
            Read(number, (_, _, _) => { });
        }
    }

    /// <summary>Copies a window of a tensor, in the type and the range in which a step gets it.</summary>
    private static void CopyWindow(
        PackTensor tensor,
        ReadOnlySpan<byte> stored,
        long[] shape,
        long[] start,
        bool[] isMirrored,
        Span<byte> bytes
    )
    {
        if (tensor.ToField().IsInteger)
        {
            tensor.Copy(stored, shape, start, isMirrored, MemoryMarshal.Cast<byte, long>(bytes));
            return;
        }

        var values = MemoryMarshal.Cast<byte, float>(bytes);
        tensor.Copy(stored, shape, start, isMirrored, values);
        if (tensor.Range is [var low, var high])
        {
            PixelValues.Scale(values, low, high);
        }
    }

    /// <param name="whole">The tensor at this position of the sample's stream, with its stored shape.</param>
    private byte[] ReadWhole(int number, int position, PackTensor whole)
    {
        var bytes = new byte[whole.ToField().Bytes];
        Read(number, (other, shape, stored) =>
        {
            if (other == position)
            {
                CopyWindow(whole, stored, shape, new long[shape.Length], new bool[shape.Length], bytes);
            }
        });
        return bytes;
    }

    /// <param name="use">Gets each tensor's position in its stream, its stored shape and its bytes.</param>
    private void Read(int number, Action<int, long[], ReadOnlySpan<byte>> use)
    {
        var row = Packed.Index.Rows[number];
        var stream = _streams[row.Label];
        var length = (int)Packed.Index.Description.BytesOf(row);
        var buffer = ArrayPool<byte>.Shared.Rent(length);
        Packed.Read(number, buffer.AsSpan(0, length));
        var offset = 0;
        foreach (var (position, tensor) in stream.Tensors.Index())
        {
            var shape = stream.FindStoredShape(tensor, stream.Sizes[row.Height]);
            var stored = buffer.AsSpan(offset, (int)tensor.CountBytes(shape));
            if (!tensor.IsFinite(stored))
            {
                throw Packed.RefuseSample(number, $"NaN or an infinite value in {tensor.Name}");
            }

            use(position, shape, stored);
            offset += stored.Length;
        }

        ArrayPool<byte>.Shared.Return(buffer);
    }

    private sealed class Source(TensorRows rows)
        : BatchSource(
            [.. rows._streams.SelectMany(stream => stream.Tensors).Select(tensor => tensor.ToField())],
            Array.ConvertAll(rows._samples, samples => samples.Length)
        )
    {
        private protected override void Copy(int stream, int index, RowDraw? draw, BatchRow row)
        {
            var number = rows._samples[stream][index];
            var (tensors, crop, sizes) = rows._streams[stream];
            var size = sizes[rows.Packed.Index.Rows[number].Height];
            var firstField = rows._streams.Take(stream).Sum(earlier => earlier.Tensors.Count);
            rows.Read(number, (position, shape, stored) =>
            {
                var tensor = tensors[position];
                var start = FindStart(tensor, crop, size, draw);
                var isMirrored = FindMirrored(tensor, draw);
                CopyWindow(tensor, stored, shape, start, isMirrored, row.Values<byte>(firstField + position));
            });
        }

        private static long[] FindStart(PackTensor tensor, int[] crop, int[] size, RowDraw? draw)
        {
            var start = new long[tensor.Shape.Length];
            foreach (var (position, axis) in tensor.Cropped.Index())
            {
                var places = size[position] - crop[position] + 1;
                var cell = draw is null ? places / 2 : Choose(draw.Value, position, places);
                start[axis] = cell * (tensor.Shape[axis] / crop[position]);
            }

            return start;
        }

        private static bool[] FindMirrored(PackTensor tensor, RowDraw? draw)
        {
            var isMirrored = new bool[tensor.Shape.Length];
            foreach (var (position, axis) in tensor.Mirrored.Index())
            {
                isMirrored[axis] = draw is not null && Choose(draw.Value, PackTensor.MaxRank + position, 2) == 1;
            }

            return isMirrored;
        }

        /// <summary>Returns a number below <paramref name="choices"/>, which is the same for all tensors of a stream.</summary>
        private static int Choose(RowDraw draw, int element, int choices)
        {
            var random = new PhiloxStream(draw.Seed, StreamPurpose.Augmentation);
            var bits = random.Bits((uint)draw.Step, (uint)draw.Sample, (uint)draw.Stream, (uint)element);
            return (int)(bits % (ulong)choices);
        }
    }
}
