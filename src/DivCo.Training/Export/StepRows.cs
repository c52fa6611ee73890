using DivCo.Training.Data;
using DivCo.Training.Tasks;

namespace DivCo.Training.Export;

/// <summary>The rows of a data set, for samples and metrics: with the centre crop, and not mirrored. All choices depend only on the data set.</summary>
public sealed class StepRows(Dataset dataset)
{
    private const int UsuallyShown = 8;

    private readonly BatchSource _source = BatchSource.For(dataset);

    public int Count => _source.Count;

    public IReadOnlyList<TensorField> Fields => _source.Fields;

    internal Dataset Dataset => dataset;

    public StepRow Get(int index) =>
        new(index, $"{index}".PadLeft(Math.Max(4, $"{Count - 1}".Length), '0'), CreateCaption(index))
        {
            Read = () => Fields.Select(field => field.Name).Zip(_source.ReadRow(index)).ToDictionary(),
        };

    /// <summary>Returns the few rows that pictures show. They have as many classes as possible.</summary>
    public IReadOnlyList<int> ChooseShown()
    {
        var classes = dataset is LabelledImages { Vectors: null } images ? images.Classes : 1;
        return ChooseByClass(Math.Clamp(classes, UsuallyShown, GanTask.LargestPicture));
    }

    /// <summary>Returns the class of a row. 0 if the data set has no classes.</summary>
    private int GetClass(int index) => dataset is LabelledImages { Vectors: null } images ? images.Label(index) : 0;

    /// <summary>Returns random rows, in ascending order.</summary>
    internal int[] Choose(int most) => [.. Shuffle().Take(most).Order()];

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
        dataset is LabelledImages { Conditions: > 1 } images
            ? SampleGrid.Label(images.NameOf(images.Label(index)), images.Label(index))
            : $"row {index}";
}
