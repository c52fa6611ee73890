using DivCo.Formats;

namespace DivCo.Images;

/// <summary>Images with one class each.</summary>
public abstract class LabelledImages(string name, int channels, ImageSize imageSize, string sha256)
    : ConditionedImages(name, channels, imageSize, sha256)
{
    /// <summary>Names of the classes, in the order of their labels.</summary>
    public abstract IReadOnlyList<string> ClassNames { get; }

    /// <summary>Number of classes.</summary>
    public int Classes => ClassNames.Count;

    /// <summary>Number of different labels.</summary>
    public sealed override int Conditions => Classes;

    /// <summary>
    /// Creates a data set with class names but no images. With such a data set, a model can generate images on machines that don't have the original
    /// images.
    /// </summary>
    public static LabelledImages WithoutImages(IReadOnlyList<string> names, int channels, ImageSize imageSize) =>
        new ClassNamesOnly(names, channels, imageSize);

    internal sealed override long[] ConditionShape => [Classes];

    internal sealed override DatasetKind Kind => DatasetKind.LabelledImages;

    internal override void CopyCondition(int condition, Span<float> values)
    {
        values.Clear();
        values[condition] = 1;
    }

    internal override void CopySample(int index, Augmentation augmentation, Span<float> condition, Span<float> image)
    {
        CopyCondition(Label(index), condition);
        CopyImage(index, augmentation, image);
    }

    /// <summary>Returns the images of each label that has any.</summary>
    internal int[][] GroupByLabel() => [.. Enumerable.Range(0, Count).GroupBy(Label).Select(group => group.ToArray())];

    /// <summary>Returns the images of a label.</summary>
    internal int[] FindImages(int label) => [.. Enumerable.Range(0, Count).Where(index => Label(index) == label)];

    /// <summary>Returns the one-hot vector of a label.</summary>
    internal float[] GetVector(int label)
    {
        var vector = new float[Classes];
        CopyCondition(label, vector);
        return vector;
    }

    /// <summary>Returns the label of image <paramref name="index"/>, in [0, <see cref="Conditions"/>).</summary>
    /// <exception cref="ArgumentOutOfRangeException">The index is out of range.</exception>
    public abstract int Label(int index);

    /// <summary>
    /// Copies image <paramref name="index"/> to <paramref name="chw"/> without augmentation. Larger images are cropped to their centre.
    /// </summary>
    /// <inheritdoc cref="CopyImage(int, Augmentation, Span{float})"/>
    public void CopyImage(int index, Span<float> chw) => CopyImage(index, Augmentation.None, chw);

    /// <summary>Copies image <paramref name="index"/> to <paramref name="chw"/>: channels, then rows, then columns, values in [-1, 1].</summary>
    /// <param name="augmentation">Crop and mirroring. Ignored if the data set wasn't opened with augmentation.</param>
    /// <exception cref="ArgumentOutOfRangeException">The index is out of range.</exception>
    /// <exception cref="ArgumentException"><paramref name="chw"/> does not have <see cref="Dataset.ImageLength"/> values.</exception>
    public void CopyImage(int index, Augmentation augmentation, Span<float> chw)
    {
        Check(index, Count, chw, ImageLength);
        Copy(index, augmentation, chw);
    }

    /// <summary>Called by <see cref="CopyImage(int, Augmentation, Span{float})"/>, which has already checked the arguments.</summary>
    private protected abstract void Copy(int index, Augmentation augmentation, Span<float> chw);

    private protected void CheckIndex(int index)
    {
        if ((uint)index >= (uint)Count)
        {
            throw new ArgumentOutOfRangeException(nameof(index), index, $"{Name} has images 0 to {Count - 1}");
        }
    }

    private sealed class ClassNamesOnly(IReadOnlyList<string> names, int channels, ImageSize imageSize)
        : LabelledImages("classes", channels, imageSize, sha256: "")
    {
        /// <summary>Pretends to have one image for each class, because a task can't be created for an empty data set.</summary>
        public override int Count => Conditions;

        public override IReadOnlyList<string> ClassNames => names;

        public override int Label(int index) => index;

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            throw new InvalidOperationException("this data set has only class names, no images");
    }
}
