using DivCo.Training.Config;
using DivCo.Training.Data;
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
