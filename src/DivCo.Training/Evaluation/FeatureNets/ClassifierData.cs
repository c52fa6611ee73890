using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Export;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>
/// Training data for a classifier. The classifier learns to tell the classes apart. If the data set has fewer than two classes, the classifier learns
/// to tell by how many quarter turns an image was rotated (Gidaris, Singh and Komodakis, ICLR 2018). Learning rotations requires an understanding of
/// shapes but no labels, so it also works for pairs and domains.
/// </summary>
internal abstract class ClassifierData(Dataset dataset)
{
    /// <summary>Word for the task: classes or rotations.</summary>
    public abstract string Task { get; }

    public abstract int Count { get; }

    public abstract int Classes { get; }

    public string Name => dataset.Name;

    /// <inheritdoc cref="FeatureCache.Describe"/>
    public string Content => FeatureCache.Describe(dataset);

    public int Channels => dataset.Channels;

    /// <summary>Size of the copied images. Rectangles and large images are scaled to the classifier's square, so they can be turned and batched.</summary>
    public ImageSize ImageSize =>
        dataset.ImageSize is { Longer: <= 256 } size && size.Height == size.Width
            ? size
            : ClassifierNetwork.SideFor(dataset.ImageSize);

    public int ImageLength => Channels * ImageSize.Pixels;

    public abstract int Label(int index);

    public abstract void Copy(int index, Span<float> chw);

    public static ClassifierData Create(Dataset dataset) =>
        dataset is LabelledImages { Classes: > 1, Vectors: null } labelled
            ? new ByClass(labelled)
            : new ByTurn(dataset);

    private void CopyScaled(Action<float[]> copy, Span<float> chw)
    {
        var image = new float[dataset.ImageLength];
        copy(image);
        AreaResize.Apply(image, dataset.ImageSize, ImageSize).CopyTo(chw);
    }

    private sealed class ByClass(LabelledImages images) : ClassifierData(images)
    {
        public override string Task => "classes";

        public override int Count => images.Count;

        public override int Classes => images.Classes;

        public override int Label(int index) => images.Label(index);

        public override void Copy(int index, Span<float> chw) =>
            CopyScaled(image => images.CopyImage(index, image), chw);
    }

    private sealed class ByTurn(Dataset dataset) : ClassifierData(dataset)
    {
        private const int Turns = 4;

        private readonly RealImages _images = RealImages.Create(dataset);

        public override string Task => "rotations";

        public override int Count => _images.Count * Turns;

        public override int Classes => Turns;

        public override int Label(int index) => index % Turns;

        public override void Copy(int index, Span<float> chw)
        {
            CopyScaled(image => _images.Copy(index / Turns, image), chw);
            var (size, turned) = (ImageSize.Width, new float[ImageSize.Pixels]);
            for (var turn = 0; turn < index % Turns; turn++)
            {
                for (var plane = chw; !plane.IsEmpty; plane = plane[turned.Length..])
                {
                    for (var i = 0; i < turned.Length; i++)
                    {
                        turned[(i % size * size) + size - 1 - (i / size)] = plane[i];
                    }

                    turned.CopyTo(plane);
                }
            }
        }
    }
}
