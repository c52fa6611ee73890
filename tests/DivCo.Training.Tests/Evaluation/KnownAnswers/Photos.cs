using DivCo.Engine.RandomNumbers;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>Data sets of windows into two photos, a temple and a flower. Windows that are larger than a photo mirror it.</summary>
internal sealed class Photos
{
    public const string Classes = "classes",
        Pairs = "pairs",
        Domains = "domains";

    private const string Folder = "/usr/lib/python3/dist-packages/sklearn/datasets/images";

    private static readonly Lazy<(ImageSize Size, float[] Values)[]> _photos = new(() =>
        [Read("china.jpg"), Read("flower.jpg")]
    );

    private readonly int _channels;
    private readonly ImageSize _size;
    private readonly int _count;

    /// <param name="count">Number of images of each photo in each split.</param>
    public Photos(string task, int channels, ImageSize size, int count)
    {
        Assert.SkipUnless(
            Directory.Exists(Folder),
            "needs the photos of Debian's python3-sklearn, which .ci/run installs"
        );
        _channels = channels;
        _size = size;
        _count = count;
        Training = Create(first: 0);
        Test = Create(first: 100_000);

        Dataset Create(int first) =>
            task switch
            {
                Classes => new Labelled(this, first),
                Pairs => new Paired(this, first),
                _ => new PairDomains(new Paired(this, first)),
            };
    }

    public Dataset Training { get; }

    public Dataset Test { get; }

    private static (ImageSize, float[]) Read(string name)
    {
        var image = ImageDecoder.Decode(File.ReadAllBytes(Path.Combine(Folder, name)));
        var values = new float[3 * image.Size.Pixels];
        image.CopyTo(values, new(0, 0, image.Width, image.Height));
        return (image.Size, values);
    }

    private static int Mirror(int position, int length) =>
        Math.Min(position % (2 * length), (2 * length) - 1 - (position % (2 * length)));

    private void Copy(int photo, int place, Span<float> chw)
    {
        var (size, values) = _photos.Value[photo];
        var window = new Random(Scramble(place));
        var top = window.Next(size.Height);
        var left = window.Next(size.Width);
        int[] columns = [.. Enumerable.Range(left, _size.Width).Select(x => Mirror(x, size.Width))];
        for (var row = 0; row < _channels * _size.Height; row++)
        {
            var start =
                (row / _size.Height % 3 * size.Pixels) + (Mirror(top + (row % _size.Height), size.Height) * size.Width);
            for (var x = 0; x < columns.Length; x++)
            {
                chw[(row * columns.Length) + x] = values[start + columns[x]];
            }
        }

        // Random gives similar numbers for neighbouring seeds.
        static int Scramble(int seed) =>
            (int)(new PhiloxSequence(1, StreamPurpose.SyntheticData).Bits(0, (uint)seed, 0, 0) >> 33);
    }

    private sealed class Labelled(Photos photos, int first)
        : LabelledImages("photos", photos._channels, photos._size, sha256: "")
    {
        public override int Count => 2 * photos._count;

        public override IReadOnlyList<string> ClassNames => ["temple", "flower"];

        public override int Label(int index) => index % 2;

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            photos.Copy(index % 2, first + index, chw);
    }

    private sealed class Paired(Photos photos, int first)
        : ImagePairs("photos", photos._channels, photos._size, sha256: "")
    {
        public override int Count => 2 * photos._count;

        public override int InputChannels => Channels;

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        )
        {
            // The input shows the target's edges.
            photos.Copy(index % 2, first + index, target);
            for (var i = 0; i < input.Length; i++)
            {
                input[i] = Math.Min(1, (8 * Math.Abs(target[i] - target[Math.Max(0, i - 1)])) - 1);
            }
        }
    }
}
