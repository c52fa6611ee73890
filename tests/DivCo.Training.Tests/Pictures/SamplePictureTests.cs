using DivCo.Protocol;
using DivCo.Training.Children;
using DivCo.Training.Pictures;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;
using SkiaSharp;

namespace DivCo.Training.Tests.Pictures;

public sealed class SamplePictureTests
{
    private static readonly Dictionary<string, int> _noSounds = [];

    [Theory]
    [InlineData(8.0, 5, 3, CellKind.Video)]
    [InlineData(8.0, 3, 5, CellKind.Image)]
    [InlineData(null, 5, 3, CellKind.Image)]
    public void Only_a_declared_video_with_its_frames_first_is_animated(
        double? fps,
        int first,
        int second,
        CellKind kind
    )
    {
        var tensor = RowTensor.FromFloats("x", [first, second, 4, 4], new float[first * second * 16]);
        var png = new SamplePicture(
            TestTrials.Config(),
            _noSounds,
            [new("", "") { Read = () => [tensor] }],
            fps
        ).EncodePng();

        Assert.Equal(kind, Assert.Single(PictureFile.Parse(png).Rows[0].Cells).Kind);
        Assert.Equal(kind == CellKind.Video ? first : 0, png.AsSpan().Count("fcTL"u8));
        Assert.NotEmpty(Thumbnail.Create(PictureFile.Parse(png)));
        Assert.NotEmpty(PictureSheet.EncodePng([(png, ["trial"])]));
    }

    [Fact]
    public void The_longest_strings_still_fit_into_the_layout()
    {
        var rows = Enumerable.Repeat(new DataRow("", "") { Read = () => [] }, FixedSamples.LargestPicture).ToList();
        var text = "a" + string.Concat(Enumerable.Repeat("😀", 4000));
        var strings = Enumerable.Range(0, 16).Select(i => new RowString($"s{i}", text, IsSample: i >= 8)).ToList();
        var picture = new SamplePicture(TestTrials.Config(), _noSounds, rows);
        for (var draw = 0; draw < SamplePicture.MostDraws * rows.Count; draw++)
        {
            picture.AddDraw(draw % rows.Count, [], strings);
        }

        var cells = PictureFile.Parse(picture.EncodePng()).Rows[^1].Cells;
        Assert.Equal(12, cells.Count(cell => cell.Text!.StartsWith("a😀", StringComparison.Ordinal)));
    }

    [Fact]
    public void A_row_of_pairs_has_its_input_its_target_and_at_most_eight_samples()
    {
        RowTensor[][] draws = [.. Enumerable.Range(1, 9).Select(draw => new[] { Fill("target", 10 * draw) })];
        Assert.Equal(
            [1, 2, 10, 20, 30, 40, 50, 60, 70, 80],
            ReadLevels(PairedTrials.Config(), [Fill("input", 1), Fill("target", 2)], draws)
        );
    }

    [Fact]
    public void A_translation_follows_its_input()
    {
        RowTensor[] sample = [Fill("a", 10), Fill("b", 20)];
        Assert.Equal([1, 20, 2, 10], ReadLevels(UnpairedTrials.Config(), [Fill("a", 1), Fill("b", 2)], [sample]));
    }

    [Fact]
    public void A_thumbnail_has_only_samples()
    {
        var rows = Enumerable.Repeat(new DataRow("", "row") { Read = () => [Fill("input", 0), Fill("target", 0)] }, 8);
        var picture = new SamplePicture(PairedTrials.Config(), _noSounds, rows);
        Enumerable.Range(0, 8).ToList().ForEach(row => picture.AddDraw(row, [Fill("target", 200)]));
        using var card = SKBitmap.Decode(Thumbnail.Create(PictureFile.Parse(picture.EncodePng())));
        Assert.InRange(card.Pixels.Average(pixel => pixel.Red), 190, 201);
    }

    /// <summary>Each photo is flat, except for a chequered corner that a reduced image would turn grey.</summary>
    [Fact]
    public void Whole_photos_keep_their_proportions_and_their_sharpest_part_keeps_its_pixels()
    {
        ImageSize[] sizes = [new(640, 1280), new(1024, 512)];
        var rows = sizes.Select(size => new DataRow("", "row 0")
        {
            Read = () => [DrawPhoto(size)],
            FindFile = () => $"städte/{size.Width}.png",
        });
        var picture = new SamplePicture(TestTrials.Config(), _noSounds, rows);
        picture.AddDraw(row: 0, [DrawPhoto(sizes[0])]);
        picture.AddDraw(row: 1, [DrawPhoto(sizes[1])]);
        var file = PictureFile.Parse(picture.EncodePng());

        Assert.Equal(["row 0 städte/1280.png", "row 0 städte/512.png"], file.Rows.Select(row => row.Name));
        var samples = file.Rows.SelectMany(row => row.Cells).Where(cell => cell.Draw == 0).ToList();
        Assert.Equal(
            [(256, 512), (256, 256), (256, 128), (256, 256)],
            samples.Select(cell => (cell.Height, cell.Width))
        );
        using var bitmap = SKBitmap.Decode(file.Png.Span);
        Assert.All(samples.Where(cell => cell.Kind == CellKind.Detail), cell =>
            Assert.Equal(
                [0, 0, 255, 255, 0, 0],
                Enumerable.Range(0, 6).Select(x => (int)bitmap.GetPixel(cell.X + x, cell.Y).Red)
            )
        );

        static RowTensor DrawPhoto(ImageSize size)
        {
            var values =
                from y in Enumerable.Range(0, size.Height)
                from x in Enumerable.Range(0, size.Width)
                let isChequered = y >= size.Height - 128 && x >= size.Width - 128
                select isChequered ? (2f * ((x + y) % 2)) - 1 : 0;
            return RowTensor.FromFloats("image", [1, size.Height, size.Width], [.. values]);
        }
    }

    [Fact]
    public void Long_sounds_are_cut_to_a_bounded_file()
    {
        var wave = RowTensor.FromFloats("wave", [2, 20 * 48_000], new float[2 * 20 * 48_000]);
        var rows = Enumerable.Repeat(new DataRow("", "row") { Read = () => [wave] }, 2);
        var picture = new SamplePicture(TestTrials.Config(), new Dictionary<string, int> { ["wave"] = 48_000 }, rows);
        Enumerable.Range(0, 16).ToList().ForEach(draw => picture.AddDraw(draw % 2, [wave]));
        var file = PictureFile.Parse(picture.EncodePng());

        Assert.Equal([null, 0, 1], file.Rows[1].Cells.Select(cell => cell.Draw));
        Assert.InRange(file.Sounds.Sum(sound => sound.Length), 7 << 20, (8 << 20) + 1000);
        Assert.InRange(file.Png.Length, 1, 100_000);
    }

    private static RowTensor Fill(string name, int level) =>
        RowTensor.FromFloats(name, [1, 32, 32], Enumerable.Repeat((level / 127.5f) - 1, 32 * 32).ToArray());

    /// <summary>Returns the grey levels of the images in a picture with one row, from left to right.</summary>
    private static int[] ReadLevels(TrainingConfig config, RowTensor[] data, RowTensor[][] draws)
    {
        var picture = new SamplePicture(config, _noSounds, [new DataRow("", "") { Read = () => data }]);
        Array.ForEach(draws, draw => picture.AddDraw(row: 0, draw));
        using var bitmap = SKBitmap.Decode(picture.EncodePng());
        var levels = Enumerable.Range(0, bitmap.Width).Select(x => (int)bitmap.GetPixel(x, bitmap.Height - 10).Red);
        return [.. levels.Where(level => level != SampleGrid.GutterLevel).Distinct()];
    }
}
