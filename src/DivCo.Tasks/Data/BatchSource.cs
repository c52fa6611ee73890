using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Engine.Inputs;
using DivCo.Engine.RandomNumbers;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Data;

/// <summary>
/// A data set of the built-in tasks as rows of named tensors. Each tensor belongs to a stream, and the rows of different streams are drawn
/// independently. Thread-safe.
/// </summary>
public abstract class BatchSource
{
    private readonly int[] _counts;

    /// <param name="counts">Number of rows of each stream.</param>
    private protected BatchSource(IReadOnlyList<TensorField> fields, int[] counts)
    {
        Fields = fields;
        _counts = counts;
    }

    /// <summary>The tensors of a batch.</summary>
    public IReadOnlyList<TensorField> Fields { get; }

    /// <summary>Number of rows of the longest stream.</summary>
    public int Count => _counts.Max();

    /// <summary>
    /// Returns the rows of a data set. Classes give <c>image</c> and <c>label</c>, pairs <c>input</c> and <c>target</c>, and domains <c>a</c> and
    /// <c>b</c>. Images are [C, H, W] in [-1, 1].
    /// </summary>
    public static BatchSource For(Dataset dataset) =>
        dataset switch
        {
            LabelledImages images => new Labelled(images),
            ImagePairs pairs => new Pairs(pairs),
            _ => new Domains((ImageDomains)dataset),
        };

    /// <summary>Returns a row with the centre crop, not mirrored. A shorter stream starts again after its last row.</summary>
    /// <returns>The bytes of each of the <see cref="Fields"/>.</returns>
    /// <exception cref="DatasetException">The row is damaged.</exception>
    internal byte[][] ReadRow(int index)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)index, (uint)Count, nameof(index));
        byte[][] buffers = [.. Fields.Select(field => new byte[field.Bytes])];
        for (var stream = 0; stream < _counts.Length; stream++)
        {
            Copy(stream, index % _counts[stream], draw: null, new(buffers));
        }

        return buffers;
    }

    /// <summary>Returns the rows of a batch. An epoch is one pass over the longest stream; the rows of other streams are drawn with replacement.</summary>
    internal IEnumerable<DrawnRow> DrawRows(TrainingConfig config, int batch)
    {
        var find = ChooseRows(config)(batch);
        return from position in Enumerable.Range(0, config.BatchSize)
            select new DrawnRow(batch, position, [.. _counts.Select((_, stream) => find(position, stream))]);
    }

    /// <summary>Returns the bytes of each of the <see cref="Fields"/> for a row, cropped and mirrored as in the training.</summary>
    /// <inheritdoc cref="ReadRow(int)" path="/exception"/>
    internal byte[][] ReadRow(ulong seed, DrawnRow row)
    {
        byte[][] buffers = [.. Fields.Select(field => new byte[field.Bytes])];
        foreach (var (stream, index) in row.Indexes.Index())
        {
            Copy(stream, index, new RowDraw(seed, row.Batch, row.Position, stream), new(buffers));
        }

        return buffers;
    }

    /// <summary>Returns the name of each row in the whole batch of a step. With several streams, it joins their rows with a plus sign.</summary>
    /// <param name="step">Number of completed steps.</param>
    internal static IReadOnlyList<string> NameRows(Dataset dataset, TrainingConfig config, int step)
    {
        var source = For(dataset);
        var find = source.ChooseRows(config)(step);
        var streams = Enumerable.Range(0, source._counts.Length);
        return [.. Enumerable.Range(0, config.BatchSize).Select(Name)];

        string Name(int sample) =>
            string.Join(" + ", streams.Select(stream => dataset.NameRow(stream, find(sample, stream))));
    }

    /// <summary>Copies the tensors of one stream into a row of a batch.</summary>
    /// <param name="draw">Null for the centre crop without mirroring.</param>
    private protected abstract void Copy(int stream, int index, RowDraw? draw, BatchRow row);

    /// <summary>Returns the rows of each class. Null if the data set has no classes.</summary>
    private protected virtual int[][]? GroupByLabel() => null;

    private static TensorField DescribeImage(string name, Dataset dataset) =>
        new(name, dataset.ImageSize.Shape(dataset.Channels), IsInteger: false);

    private static Augmentation ToAugmentation(RowDraw? draw) =>
        draw is var (seed, step, sample, stream)
            ? new AugmentationStream(seed).Draw(step, sample, stream)
            : Augmentation.None;

    /// <summary>Returns, for a step, the function from a position in the whole batch and a stream to the index of its row.</summary>
    private Func<int, Func<int, int, int>> ChooseRows(TrainingConfig config)
    {
        var epochs = new ShardedSampler(config.Seed, Count, config.BatchSize)
        {
            Classes = config.Dataset.Balance ? GroupByLabel() : null,
        };
        var others = new PhiloxSequence(config.Seed, StreamPurpose.OtherDomain);
        var longest = Array.IndexOf(_counts, Count);
        return step =>
        {
            var indices = epochs.Batch(step).ToArray();
            return (sample, stream) => stream == longest ? indices[sample] : DrawIndex(step, sample, stream);
        };

        int DrawIndex(int step, int sample, int stream) =>
            (int)(others.Bits((uint)step, (uint)sample, (uint)stream, 0) % (ulong)_counts[stream]);
    }

    /// <summary>The address of the random numbers that crop and mirror a row.</summary>
    /// <param name="Sample">Position in the whole batch, over all shards.</param>
    private protected readonly record struct RowDraw(ulong Seed, int Step, int Sample, int Stream);

    /// <summary>The bytes of each tensor of one row.</summary>
    private protected readonly struct BatchRow(byte[][] fields)
    {
        public Span<T> Values<T>(int field)
            where T : unmanaged => MemoryMarshal.Cast<byte, T>(fields[field].AsSpan());
    }

    private sealed class Labelled(LabelledImages images)
        : BatchSource([DescribeImage("image", images), new("label", [], IsInteger: true)], [images.Count])
    {
        private protected override int[][] GroupByLabel() => images.GroupByLabel();

        private protected override void Copy(int stream, int index, RowDraw? draw, BatchRow row)
        {
            images.CopyImage(index, ToAugmentation(draw), row.Values<float>(0));
            row.Values<long>(1)[0] = images.Label(index);
        }
    }

    private sealed class Pairs(ImagePairs pairs)
        : BatchSource(
            [new("input", pairs.ConditionShape, IsInteger: false), DescribeImage("target", pairs)],
            [pairs.Count]
        )
    {
        private protected override void Copy(int stream, int index, RowDraw? draw, BatchRow row) =>
            pairs.CopyPair(index, ToAugmentation(draw), row.Values<float>(0), row.Values<float>(1));
    }

    private sealed class Domains(ImageDomains domains)
        : BatchSource([DescribeImage("a", domains), DescribeImage("b", domains)], [domains.CountA, domains.CountB])
    {
        private protected override void Copy(int stream, int index, RowDraw? draw, BatchRow row)
        {
            if (stream == 0)
            {
                domains.CopyA(index, ToAugmentation(draw), row.Values<float>(0));
            }
            else
            {
                domains.CopyB(index, ToAugmentation(draw), row.Values<float>(1));
            }
        }
    }
}
