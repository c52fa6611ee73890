using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data;

public sealed class FillsTests
{
    private const int Size = 32;

    private static readonly int[] _levels = [80, 138, 197, 255];
    private static readonly string[] _shapes = ["rectangle", "ellipse", "triangle", "diamond"];

    /// <summary>The test draws every shape in every size and position from its formula. Each image must equal one of these drawings.</summary>
    [Fact]
    public void A_pair_is_the_outline_of_one_of_four_shapes_and_the_same_shape_filled_evenly()
    {
        var fills = Open(Split.Train);
        Assert.Equal((4_000, 1, 1, Size), (fills.Count, fills.Channels, fills.InputChannels, fills.ImageSize.Height));
        Assert.Equal(400, Open(Split.Test).Count);
        var seen = new HashSet<string>();
        for (var pair = 0; pair < 60; pair++)
        {
            var (input, target) = Copy(fills, pair);
            var level = Value(_levels[fills.Grey(pair)]);
            var covered = target.Select(value => value > -1).ToArray();
            Assert.All(target, value => Assert.True(value == -1 || value == level));
            Assert.Equal((double)covered.Count(inside => inside) / covered.Length, fills.Share(pair));
            for (var i = 0; i < input.Length; i++)
            {
                var isOutline = covered[i] && !(At(i, -1, 0) && At(i, 1, 0) && At(i, 0, -1) && At(i, 0, 1));
                Assert.Equal(isOutline ? 1 : -1, input[i]);
            }

            seen.Add(ShapeOf(covered));

            bool At(int i, int across, int down) =>
                (i % Size) + across is >= 0 and < Size and var x
                && (i / Size) + down is >= 0 and < Size and var y
                && covered[(y * Size) + x];
        }

        Assert.Equal(_shapes.Order(), seen.Order());
    }

    [Fact]
    public void Every_grey_is_as_likely_whatever_the_size_and_none_follows_from_the_pair_before()
    {
        var fills = Open(Split.Train);
        var greys = Enumerable.Range(0, fills.Count).Select(fills.Grey).ToArray();

        // For 4,000 draws with probability 1/4, three standard deviations are 82. For half as many draws, they are 58.
        Assert.All(greys.CountBy(grey => grey), grey => Assert.InRange(grey.Value, 918, 1_082));
        var median = Enumerable.Range(0, fills.Count).Select(fills.Share).Order().ElementAt(fills.Count / 2);
        Assert.All(Enumerable.Range(0, 4), grey =>
            Assert.InRange(
                Enumerable.Range(0, fills.Count).Count(i => fills.Grey(i) == grey && fills.Share(i) < median),
                430,
                570
            )
        );
        Assert.InRange(greys.Zip(greys.Skip(1)).Count(pair => pair.First == pair.Second), 918, 1_082);
    }

    /// <summary>
    /// If these bytes changed, the results of every trial on this data set would change. So don't change them, but add a new data set.
    /// </summary>
    [Fact]
    public void The_pairs_are_the_published_ones() =>
        Assert.Equal(
            "9aa3d36e5bbae1ff0d6cbd85ed26fbd4a6340070a4c178cf41d1ba46f6321604 3fceec05af0bb50327a4589b6bc7f1738f11de96c7d9def6f4621c0b47ec3b05",
            $"{Open(Split.Train).Sha256} {Open(Split.Test).Sha256}"
        );

    [Theory]
    [InlineData(64, 1, "model.image_size is 64")]
    [InlineData(32, 3, "model.channels is 3")]
    public void Other_sizes_and_channels_are_refused(int size, int channels, string found) =>
        Assert.Contains(
            found,
            Assert
                .Throws<DatasetException>(() => DatasetCatalog.Open("fills", Split.Train, size, channels, null))
                .Message,
            StringComparison.Ordinal
        );

    private static string ShapeOf(bool[] covered) =>
        (
            from shape in _shapes
            from width in Enumerable.Range(12, 13)
            from height in Enumerable.Range(12, 13)
            let pixels = Draw(shape, width, height)
            where pixels.Count == covered.Count(inside => inside)
            let first = Array.IndexOf(covered, true)
            let shift = (X: (first % Size) - pixels[0].X, Y: (first / Size) - pixels[0].Y)
            where
                shift.X >= 0
                && shift.Y >= 0
                && shift.X + width <= Size
                && shift.Y + height <= Size
                && pixels.TrueForAll(pixel => covered[((pixel.Y + shift.Y) * Size) + pixel.X + shift.X])
            select shape
        ).First();

    /// <summary>Returns the pixels whose centre lies in the shape, row by row.</summary>
    private static List<(int X, int Y)> Draw(string shape, int width, int height) =>
        [
            .. from y in Enumerable.Range(0, height)
            from x in Enumerable.Range(0, width)
            let across = Math.Abs((x + 0.5 - (width / 2.0)) / (width / 2.0))
            let down = (y + 0.5) / height
            let fromMiddle = Math.Abs((2 * down) - 1)
            where
                shape switch
                {
                    "rectangle" => true,
                    "ellipse" => (across * across) + (fromMiddle * fromMiddle) <= 1 + 1e-9,
                    "triangle" => across <= down + 1e-9,
                    _ => across + fromMiddle <= 1 + 1e-9,
                }
            select (x, y),
        ];

    private static float Value(int level) => (float)((level / 127.5) - 1);

    private static (float[] Input, float[] Target) Copy(Fills fills, int pair)
    {
        var input = new float[Size * Size];
        var target = new float[Size * Size];
        fills.CopyPair(pair, Augmentation.None, input, target);
        return (input, target);
    }

    private static Fills Open(Split split) => (Fills)DatasetCatalog.Open("fills", split, Size, 1, null);
}
