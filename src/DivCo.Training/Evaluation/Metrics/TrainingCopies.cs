using System.Numerics.Tensors;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;

namespace DivCo.Training.Evaluation.Metrics;

/// <summary>
/// Detector of generated images that copy a training image, or its mirror image. The thumbnail of a copy is less than half as far from that image's
/// as the thumbnail of any different training image.
/// </summary>
internal sealed class TrainingCopies
{
    /// <summary>Larger sets aren't checked, because the check reads all their images.</summary>
    private const int MostImages = 1000;

    private static readonly DatasetMemo<TrainingCopies> _known = new();

    private readonly FeatureRows _thumbnails;
    private readonly double[] _squaredRadii;

    private TrainingCopies(Dataset training, CancellationToken abort)
    {
        _thumbnails = FeatureRows.Join(
            from images in RealImages.Targets(training)
            from index in Enumerable.Range(0, images.Count)
            select ReadThumbnail(images, index)
        );
        _squaredRadii = new double[_thumbnails.Count];
        RowProducts.SquaredDistances(_thumbnails, _thumbnails, runner: null, (row, squares) =>
            _squaredRadii[row] = squares.ToArray().Where(square => square > 1e-6).DefaultIfEmpty().Min() / 4
        );

        float[] ReadThumbnail(RealImages images, int index)
        {
            abort.ThrowIfCancellationRequested();
            var image = new float[training.ImageLength];
            images.Copy(index, image);
            return ImageDescription.CreateThumbnail(image, training.ImageSize);
        }
    }

    /// <summary>Returns the share of copies among generated images. Null if the data set is synthetic or has too many images.</summary>
    public static double? Measure(ImageDescription[] generated, Dataset training, CancellationToken abort)
    {
        if (training.IsSynthetic || RealImages.Targets(training).Sum(images => images.Count) > MostImages)
        {
            return null;
        }

        var known = _known.GetOrCompute(training, key: "", () => new TrainingCopies(training, abort), abort);
        var thumbnails = generated.Select(image => image.Thumbnail).ToList();
        return (double)known.Find(thumbnails).Union(known.Find(thumbnails.Select(Mirror))).Count() / generated.Length;
    }

    private static float[] Mirror(float[] thumbnail) =>
        [.. thumbnail.Chunk(ImageDescription.ThumbnailSide).SelectMany(Enumerable.Reverse)];

    private List<int> Find(IEnumerable<float[]> thumbnails)
    {
        List<int> copies = [];
        RowProducts.SquaredDistances(FeatureRows.Join(thumbnails), _thumbnails, runner: null, (row, squares) =>
        {
            var nearest = TensorPrimitives.IndexOfMin(squares);
            if (squares[nearest] < _squaredRadii[nearest])
            {
                copies.Add(row);
            }
        });
        return copies;
    }
}
