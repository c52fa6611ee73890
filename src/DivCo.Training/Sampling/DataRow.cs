using DivCo.Training.Data;
using DivCo.Training.Pictures;
using DivCo.Training.Settings;

namespace DivCo.Training.Sampling;

/// <summary>The values from which a trial makes a sample. They are read when they are needed.</summary>
/// <param name="Name">Start of the paths of its samples, below the output folder.</param>
/// <param name="Caption">The text beside it in a picture.</param>
public sealed record DataRow(string Name, string Caption)
{
    /// <summary>Name of the class or the attributes.</summary>
    public const string Label = "label";

    /// <summary>Names of the images of two domains.</summary>
    internal const string DomainA = "a",
        DomainB = "b";

    /// <summary>Returns the tensors.</summary>
    internal Func<IReadOnlyList<RowTensor>> Read { get; init; } = () => [];

    /// <summary>Returns the name of the row's file. Null if it has none. It may have to ask a child.</summary>
    internal Func<string?> FindFile { get; init; } = () => null;

    /// <summary>The row's place in a Python step's Dataset, from which the child reads it. Null for the server's data.</summary>
    internal (int Index, bool IsHeldOut)? Place { get; init; }

    /// <summary>True if <see cref="Read"/> returns only a part of the row at <see cref="Place"/>. The child then needs these tensors too.</summary>
    internal bool IsCut { get; init; }

    /// <summary>Returns this row with other tensors, such as those of one tile.</summary>
    internal DataRow WithTensors(IReadOnlyList<RowTensor> tensors) => this with { Read = () => tensors, IsCut = true };

    /// <summary>Returns the name of the other domain. Null if the name isn't a domain's.</summary>
    internal static string? FindOtherDomain(string name) =>
        name switch
        {
            DomainA => DomainB,
            DomainB => DomainA,
            _ => null,
        };

    /// <summary>Returns a row of zeros with the tensors of a data set. It reads none of the data set's rows.</summary>
    public static DataRow CreateBlank(Dataset form) => CreateBlank(BatchSource.For(form).Fields);

    /// <summary>Returns a row of zeros.</summary>
    public static DataRow CreateBlank(IReadOnlyList<TensorField> fields) =>
        new("blank", "") { Read = () => [.. fields.Select(RowTensor.CreateZeros)] };

    /// <summary>Returns a row in which an image file is each of <paramref name="fields"/>.</summary>
    /// <param name="isScaled">True to crop or scale the image as in training.</param>
    /// <exception cref="InvalidDataException">The file isn't a usable image.</exception>
    public static DataRow FromImage(
        InputImage image,
        IReadOnlyList<TensorField> fields,
        TrainingConfig config,
        bool isScaled
    )
    {
        ReadTensor(fields[0]);
        return new(image.Name, Path.GetFileName(image.Name)) { Read = () => [.. fields.Select(ReadTensor)] };

        RowTensor ReadTensor(TensorField field)
        {
            var model = config.Model with { ImageSize = new((int)field.Shape[1], (int)field.Shape[2]) };
            var format = InputImages.FindFormat(field, config)!;
            var pixels = InputImages.Read(image, format, config with { Model = model }, isScaled);
            return RowTensor.FromFloats(field.Name, pixels.Size.Shape(format.ModelChannels), pixels.ToValues());
        }
    }

    /// <summary>Returns this row with one of the classes or the vectors of <paramref name="labels"/>.</summary>
    public DataRow WithLabel(LabelledImages labels, int label)
    {
        var tensor = labels.Vectors is null
            ? new RowTensor(new(Label, [], IsInteger: true), BitConverter.GetBytes((long)label))
            : RowTensor.FromFloats(Label, [labels.Classes], labels.Vectors[label]);
        return this with
        {
            Caption = SampleGrid.Label(labels.NameOf(label), label),
            Read = () => [.. Read().Where(other => other.Field.Name != Label), tensor],
        };
    }
}
