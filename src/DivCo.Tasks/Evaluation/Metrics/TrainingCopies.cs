using System.Numerics.Tensors;
using DivCo.Tasks.Evaluation.FeatureNets;

namespace DivCo.Tasks.Evaluation.Metrics;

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

    private TrainingCopies(Comparison training, CancellationToken abort)
    {
        _thumbnails = FeatureRows.Join(
            from name in training.Names
            from image in training.ReadReal(name, Enumerable.Range(0, training.Rows.CountDifferent(name)))
            select CreateThumbnail(image)
        );
        _squaredRadii = new double[_thumbnails.Count];
        RowProducts.SquaredDistances(_thumbnails, _thumbnails, runner: null, (row, squares) =>
            _squaredRadii[row] = squares.ToArray().Where(square => square > 1e-6).DefaultIfEmpty().Min() / 4
        );

        float[] CreateThumbnail(float[] image)
        {
            abort.ThrowIfCancellationRequested();
            return ImageDescription.CreateThumbnail(image, training.Form.Size);
        }
    }

    /// <summary>Returns the share of copies among generated images. Null for synthetic data, too many images, or patches.</summary>
    public static double? Measure(ImageDescription[] generated, Comparison training, CancellationToken abort)
    {
        var count = training.Names.Sum(training.Rows.CountDifferent);
        var data = training.Rows.Dataset;
        if (data.IsSynthetic || count > MostImages)
        {
            return null;
        }

        // A few middle patches say little about the others, and any patch of sky equals one of them.
        if (data.HasPatches)
        {
            return null;
        }

        var key = $"{string.Join(' ', training.Names)} {training.Form}";
        var known = _known.GetOrCompute(data, key, () => new TrainingCopies(training, abort), abort);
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
