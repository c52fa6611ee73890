using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Export;

/// <summary>The tensors from which a user's step makes a sample. They are read when they are needed.</summary>
/// <param name="Number">Selects the random numbers of the row's samples.</param>
/// <param name="Name">Start of the paths of its samples, below the output folder.</param>
/// <param name="Caption">The text beside it in a picture.</param>
public sealed record StepRow(int Number, string Name, string Caption)
{
    /// <summary>Name of the class or the attributes, for task class_conditional.</summary>
    public const string Label = "label";

    /// <summary>Returns the tensors by name, [1, ...], in host memory. The caller's dispose scope owns them.</summary>
    internal Func<Dictionary<string, Tensor>> Read { get; init; } = () => [];

    /// <summary>Returns a row in which an image file is each of <paramref name="fields"/>, scaled as in training.</summary>
    /// <exception cref="InvalidDataException">The file isn't a usable image.</exception>
    public static StepRow FromImage(InputImage image, IReadOnlyList<TensorField> fields, TrainingConfig config)
    {
        ReadValues(fields[0]);
        return new(0, image.Name, Path.GetFileName(image.Name))
        {
            Read = () => fields.ToDictionary(field => field.Name, ReadTensor),
        };

        Tensor ReadTensor(TensorField field) => ComputeDevice.Cpu.From<float>(ReadValues(field), [1, .. field.Shape]);

        float[] ReadValues(TensorField field)
        {
            var model = config.Model with { ImageSize = new((int)field.Shape[1], (int)field.Shape[2]) };
            var format = TrainedStep.FindFormat(field, config)!;
            return InputImages.Read(image, format, config with { Model = model }, isScaled: true).ToValues();
        }
    }

    /// <summary>Returns this row with one of the classes or the vectors of <paramref name="labels"/>.</summary>
    public StepRow WithLabel(LabelledImages labels, int label)
    {
        return this with
        {
            Caption = SampleGrid.Label(labels.NameOf(label), label),
            Read = () => new(Read()) { [Label] = CreateTensor() },
        };

        Tensor CreateTensor() =>
            labels.Vectors is null
                ? ComputeDevice.Cpu.From<long>([label], 1)
                : ComputeDevice.Cpu.From<float>(labels.Vectors[label], 1, labels.Classes);
    }
}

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
