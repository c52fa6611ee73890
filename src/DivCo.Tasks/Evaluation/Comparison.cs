using DivCo.Images;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation.FeatureNets;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation;

/// <summary>The thing that a generated image should fit.</summary>
internal enum FitKind
{
    /// <summary>Its class.</summary>
    Label,

    /// <summary>The real image of its row.</summary>
    Target,

    /// <summary>Its input, which comes from the other of two domains.</summary>
    Input,
}

/// <summary>
/// The images that a sampler generates for one split of the data, and the real images to compare them with. Between two domains, both directions
/// count.
/// </summary>
/// <remarks>
/// A condition is what one sample is made from: a class, or otherwise a row. With two directions, the conditions for translations into B come first.
/// </remarks>
internal sealed class Comparison
{
    /// <summary>The most values in one batch of images.</summary>
    private const int ValuesPerBatch = 1 << 22;

    /// <param name="isRandom">See <see cref="Sampler.IsRandom"/>.</param>
    public Comparison(DataRows rows, bool isRandom)
    {
        var data = rows.Dataset;
        Rows = rows;
        IsRandom = isRandom;
        Form = new(data.Channels, data.ImageSize, ImageDescription.ArePhotos(data));
        Fit = data switch
        {
            LabelledImages => FitKind.Label,
            ImagePairs => FitKind.Target,
            _ => FitKind.Input,
        };
        Names = Fit switch
        {
            FitKind.Label => [DataRow.Image],
            FitKind.Target => [DataRow.Target],
            FitKind.Input => [DataRow.DomainB, DataRow.DomainA],
        };
        ConditionCounts = [.. Names.Select(name => Classes?.Conditions ?? rows.CountDifferent(GetSource(name)))];
    }

    public DataRows Rows { get; }

    /// <inheritdoc cref="Sampler.IsRandom"/>
    public bool IsRandom { get; }

    public FeatureInput Form { get; }

    public FitKind Fit { get; }

    /// <summary>The data set whose labels are the conditions. Null if rows are.</summary>
    public LabelledImages? Classes => Rows.Dataset as LabelledImages;

    /// <summary>Name of the generated image for each direction. Only translations can have two.</summary>
    public IReadOnlyList<string> Names { get; }

    /// <summary>Number of conditions for each direction.</summary>
    public IReadOnlyList<int> ConditionCounts { get; }

    /// <summary>The data set whose known fillings the samples should show. Null for all other data.</summary>
    public Fills? Fills => Rows.Dataset as Fills;

    /// <summary>Number of values in one image.</summary>
    public int ImageLength => Form.Channels * Form.Size.Pixels;

    /// <summary>Returns the number of images in a batch. It depends only on their size, because another number would change the last bits.</summary>
    public int CountBatch(int most) => Math.Clamp(ValuesPerBatch / ImageLength, 1, most);

    /// <summary>Returns the number of real images for a direction.</summary>
    public int CountReal(int direction) => Rows.CountDifferent(Names[direction]);

    /// <summary>Returns the name of the real image that a generated one comes from or belongs to.</summary>
    public string GetSource(string name) => Fit == FitKind.Input ? DataRow.FindCondition(name) : name;

    public int GetDirection(int condition) => condition < ConditionCounts[0] ? 0 : 1;

    /// <summary>Returns the condition that a row provides for a direction.</summary>
    public int GetCondition(int direction, int row) => Classes?.Label(row) ?? ((direction * ConditionCounts[0]) + row);

    /// <summary>Returns the row of a condition, unless conditions are classes.</summary>
    public int GetRow(int condition) => condition - (GetDirection(condition) * ConditionCounts[0]);

    /// <param name="number">Distinguishes the samples of the condition.</param>
    public Draw CreateDraw(int condition, int number) =>
        new(Classes is null ? Rows.Get(GetRow(condition)) : DataRow.ForClass(Classes, condition), condition, number);

    /// <summary>Returns the real images of rows. They are read as they are taken.</summary>
    public IEnumerable<float[]> ReadReal(string name, IEnumerable<int> rows) =>
        rows.Select(row => Rows.Read(row, name).Values);

    /// <summary>Returns arrays one after the other, such as images as [images, C, H, W].</summary>
    public static float[] Join(IReadOnlyCollection<float[]> parts)
    {
        var joined = new float[parts.Sum(part => part.Length)];
        var end = 0;
        foreach (var part in parts)
        {
            part.CopyTo(joined, end);
            end += part.Length;
        }

        return joined;
    }
}
