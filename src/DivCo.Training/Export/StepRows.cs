using DivCo.Training.Data;
using DivCo.Training.PythonSteps;
using DivCo.Training.Tasks;

namespace DivCo.Training.Export;

/// <summary>
/// The rows of a data set, for samples and metrics. Images get the centre crop, and aren't mirrored. All choices depend only on the data set.
/// </summary>
public sealed class StepRows
{
    private const int UsuallyShown = 8;

    private readonly BatchSource? _source;
    private readonly bool _isHeldOut;

    /// <summary>Creates the rows of a folder or a pack.</summary>
    public StepRows(Dataset dataset)
    {
        Dataset = dataset;
        _source = BatchSource.For(dataset);
        Count = _source.Count;
    }

    private StepRows(int count, bool isHeldOut)
    {
        Count = count;
        _isHeldOut = isHeldOut;
    }

    public int Count { get; }

    /// <summary>Null for the rows of a step's own Dataset.</summary>
    internal Dataset? Dataset { get; }

    /// <summary>Returns rows of a step's own Dataset, which only its child can read. Null if there are none of that kind.</summary>
    internal static StepRows? Find(StepDefinition step, bool areHeldOut)
    {
        var count = areHeldOut ? step.Rows?.HeldOut : step.Rows?.Count;
        return count > 0 ? new(count.Value, areHeldOut) : null;
    }

    public StepRow Get(int index)
    {
        var row = new StepRow($"{index}".PadLeft(Math.Max(4, $"{Count - 1}".Length), '0'), CreateCaption(index));
        if (_source is null)
        {
            return row with { Place = (index, _isHeldOut) };
        }

        return row with
        {
            Read = () => [.. _source.Fields.Zip(_source.ReadRow(index), (field, bytes) => new RowTensor(field, bytes))],
        };
    }

    /// <summary>Returns the few rows that pictures show. They have as many classes as possible.</summary>
    public IReadOnlyList<int> ChooseShown()
    {
        var classes = Dataset is LabelledImages { Vectors: null } images ? images.Classes : 1;
        return ChooseByClass(Math.Clamp(classes, UsuallyShown, GanTask.LargestPicture));
    }

    /// <summary>Returns the class of a row. 0 if the data set has no classes.</summary>
    private int GetClass(int index) => Dataset is LabelledImages { Vectors: null } images ? images.Label(index) : 0;

    /// <summary>Returns random rows, in random order. A larger choice begins with each smaller one.</summary>
    internal int[] Choose(int most) => [.. Shuffle().Take(most)];

    /// <summary>Returns random rows of at most so many classes, equally many of each if possible. They are sorted by class.</summary>
    internal int[] ChooseByClass(int most, int classes = GanTask.LargestPicture) =>
        [
            .. Shuffle()
                .GroupBy(GetClass)
                .Take(classes)
                .SelectMany(rows => rows.Take(most).Index())
                .OrderBy(row => row.Index)
                .Take(most)
                .Select(row => row.Item)
                .OrderBy(index => (GetClass(index), index)),
        ];

    private int[] Shuffle() => ShardedSampler.Order(seed: 0, epoch: 0, Count);

    private string CreateCaption(int index) =>
        Dataset is LabelledImages { Conditions: > 1 } images
            ? SampleGrid.Label(images.NameOf(images.Label(index)), images.Label(index))
            : $"row {index}";
}
