using DivCo.Training.Data;

namespace DivCo.Training.Sampling;

/// <summary>The values from which a trial makes a sample. They are read when they are needed.</summary>
/// <param name="Name">Start of the paths of its samples, below the output folder.</param>
/// <param name="Caption">The text beside it in a picture.</param>
public sealed record DataRow(string Name, string Caption)
{
    /// <summary>Name of the class.</summary>
    public const string Label = "label";

    /// <summary>Names of the images of two domains.</summary>
    internal const string DomainA = "a",
        DomainB = "b";

    /// <summary>The number of the class that <see cref="Caption"/> names. Null if it names none.</summary>
    internal int? Class { get; init; }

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

    /// <summary>Returns this row with one of the classes of <paramref name="labels"/>.</summary>
    public DataRow WithLabel(LabelledImages labels, int label)
    {
        var tensor = new RowTensor(new(Label, [], IsInteger: true), BitConverter.GetBytes((long)label));
        return this with
        {
            Caption = labels.ClassNames[label],
            Class = label,
            Read = () => [.. Read().Where(other => other.Field.Name != Label), tensor],
        };
    }
}
