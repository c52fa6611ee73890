using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Torch;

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

    private readonly string _task;
    private readonly int _channels;
    private readonly ImageSize _size;
    private readonly int _count;

    /// <param name="count">Number of training images of each photo.</param>
    public Photos(string task, int channels, ImageSize size, int count)
    {
        Assert.SkipUnless(
            Directory.Exists(Folder),
            "needs the photos of Debian's python3-sklearn, which .ci/run installs"
        );
        (_task, _channels, _size, _count) = (task, channels, size, count);
        (Training, Conditions) = task switch
        {
            Classes => ((Dataset)new Labelled(this), (int[])[0, 1]),
            Pairs => (new Paired(this), [.. Enumerable.Range(0, 10)]),
            _ => (new TwoDomains(this), [.. Enumerable.Range(0, 5), .. Enumerable.Range(count, 5)]),
        };
    }

    public Dataset Training { get; }

    /// <summary>The conditions of a checkpoint's samples.</summary>
    public int[] Conditions { get; }

    /// <summary>Copies an image that a perfect generator could make for a condition, and that isn't a training image.</summary>
    public void CopyAnswer(int condition, int latent, Span<float> chw)
    {
        var place = _task == Pairs ? condition : 100_000 + (1000 * condition) + latent;
        var photo = _task == Domains ? 1 - (condition / _count) : condition % 2;
        Copy(photo, place, variant: 1 + latent, chw);
    }

    private static (ImageSize, float[]) Read(string name)
    {
        var image = ImageDecoder.Decode(File.ReadAllBytes(Path.Combine(Folder, name)));
        var values = new float[3 * image.Size.Pixels];
        image.CopyTo(values, new(0, 0, image.Width, image.Height));
        return (image.Size, values);
    }

    private static int Mirror(int position, int length) =>
        Math.Min(position % (2 * length), (2 * length) - 1 - (position % (2 * length)));

    /// <param name="variant">Shifts the window by a few pixels. So the input of a pair doesn't determine the details of its target.</param>
    private void Copy(int photo, int place, int variant, Span<float> chw)
    {
        var (size, values) = _photos.Value[photo];
        var (window, shift) = (new Random(Scramble(place)), new Random(Scramble((place * 1000) + variant + 7)));
        var (top, left) = (window.Next(size.Height) + shift.Next(6), window.Next(size.Width) + shift.Next(6));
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
            (int)(new PhiloxStream(1, StreamPurpose.SyntheticData).Bits(0, (uint)seed, 0, 0) >> 33);
    }

    private sealed class Labelled(Photos photos) : LabelledImages("photos", photos._channels, photos._size, sha256: "")
    {
        public override int Count => 2 * photos._count;

        public override IReadOnlyList<string> ClassNames => ["temple", "flower"];

        public override int Label(int index) => index % 2;

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            photos.Copy(index % 2, index, variant: 0, chw);
    }

    private sealed class Paired(Photos photos) : ImagePairs("photos", photos._channels, photos._size, sha256: "")
    {
        public override int Count => 2 * photos._count;

        public override int InputChannels => 1;

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        ) => photos.Copy(index % 2, index, variant: 0, target);
    }

    private sealed class TwoDomains(Photos photos) : ImageDomains("photos", photos._channels, photos._size, sha256: "")
    {
        public override int CountA => photos._count;

        public override int CountB => photos._count;

        public override IReadOnlyList<string> DomainNames => ["temple", "flower"];

        private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw) =>
            photos.Copy(domain, index, variant: 0, chw);
    }
}
