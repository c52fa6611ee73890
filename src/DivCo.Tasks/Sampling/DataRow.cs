using DivCo.Images;

namespace DivCo.Tasks.Sampling;

/// <summary>The values from which a built-in task makes a sample. They are read when they are needed.</summary>
/// <param name="Caption">The text beside it in a picture.</param>
/// <param name="Read">Returns the tensor with a name.</param>
internal sealed record DataRow(string Caption, Func<string, RowTensor> Read)
{
    /// <summary>Names of the tensors of labelled images. The label is the vector that the generator takes.</summary>
    public const string Image = "image",
        Label = "label";

    /// <summary>Names of the images of a pair.</summary>
    public const string Input = "input",
        Target = "target";

    /// <summary>Names of the images of two domains.</summary>
    public const string DomainA = "a",
        DomainB = "b";

    /// <summary>The number of the class that <see cref="Caption"/> names. Null if it names none.</summary>
    public int? Class { get; init; }

    /// <summary>The name of the row's file. Null if it has none.</summary>
    public string? File { get; init; }

    /// <summary>Returns the name of the tensor from which an image is generated.</summary>
    public static string FindCondition(string generated) =>
        generated switch
        {
            Image => Label,
            Target => Input,
            DomainA => DomainB,
            _ => DomainA,
        };

    /// <summary>Returns a row that has only a label.</summary>
    public static DataRow ForClass(LabelledImages images, int label) =>
        new(images.ClassNames[label], _ => new(Label, images.ConditionShape, images.GetVector(label)));
}
