using DivCo.Engine.Pictures;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Sampling;
using SkiaSharp;

namespace DivCo.Training.Tests.Pictures;

public sealed class SamplePictureTests
{
    [Fact]
    public void A_row_of_pairs_has_its_input_its_target_and_at_most_eight_samples()
    {
        RowTensor[][] draws = [.. Enumerable.Range(1, 9).Select(draw => new[] { Fill("target", 10 * draw) })];
        Assert.Equal([1, 2, 10, 20, 30, 40, 50, 60, 70, 80], ReadLevels([Fill("input", 1), Fill("target", 2)], draws));
    }

    [Fact]
    public void A_translation_follows_its_input()
    {
        RowTensor[] sample = [Fill("a", 10), Fill("b", 20)];
        Assert.Equal([1, 20, 2, 10], ReadLevels([Fill("a", 1), Fill("b", 2)], [sample]));
    }

    [Fact]
    public void A_thumbnail_has_only_samples()
    {
        var rows = Enumerable.Repeat(new DataRow("row", name => Fill(name, 0)), 8);
        var picture = new SamplePicture(rows, ["input", "target"]);
        Enumerable.Range(0, 8).ToList().ForEach(row => picture.AddDraw(row, [Fill("target", 200)]));
        using var card = SKBitmap.Decode(Thumbnail.Create(PictureFile.Parse(picture.EncodePng())));
        Assert.InRange(card.Pixels.Average(pixel => pixel.Red), 190, 201);
    }

    /// <summary>The left end of this wide picture is white. A card that it fills would have lost that end.</summary>
    [Fact]
    public void The_thumbnail_of_a_loop_shows_its_whole_picture()
    {
        using var wide = new SKBitmap(2000, 100, isOpaque: true);
        wide.Erase(SKColors.Black);
        wide.Erase(SKColors.White, SKRectI.Create(200, 100));
        var picture = PictureFile.Parse(Png.Encode(wide));

        Assert.Empty(picture.Rows);
        using var card = SKBitmap.Decode(Thumbnail.Create(picture));
        Assert.InRange(card.GetPixel(20, card.Height / 2).Red, 240, 255);
    }

    [Theory]
    [InlineData(640, 1280, 256, 512)]
    [InlineData(1024, 512, 256, 128)]
    [InlineData(256, 2048, 64, 512)]
    public void Large_images_are_reduced_in_their_proportions(int height, int width, int shownHeight, int shownWidth)
    {
        var image = new RowTensor("image", [1, height, width], new float[height * width]);
        var picture = new SamplePicture([new("row 0", _ => image) { File = "städte/1.png" }], ["image"]);
        picture.AddDraw(row: 0, [image]);
        var row = Assert.Single(PictureFile.Parse(picture.EncodePng()).Rows);

        Assert.Equal("row 0 städte/1.png", row.Name);
        Assert.Equal(
            [(null, shownHeight, shownWidth), (0, shownHeight, shownWidth)],
            row.Cells.Select(cell => (cell.Draw, cell.Height, cell.Width))
        );
    }

    private static RowTensor Fill(string name, int level) =>
        new(name, [1, 32, 32], [.. Enumerable.Repeat((level / 127.5f) - 1, 32 * 32)]);

    /// <summary>Returns the grey levels of the images in a picture with one row, from left to right.</summary>
    private static int[] ReadLevels(RowTensor[] data, RowTensor[][] draws)
    {
        var row = new DataRow("", name => data.First(image => image.Name == name));
        var picture = new SamplePicture([row], Array.ConvertAll(data, image => image.Name));
        Array.ForEach(draws, draw => picture.AddDraw(row: 0, draw));
        using var bitmap = SKBitmap.Decode(picture.EncodePng());
        var levels = Enumerable.Range(0, bitmap.Width).Select(x => (int)bitmap.GetPixel(x, bitmap.Height - 10).Red);
        return [.. levels.Where(level => level != SampleGrid.GutterLevel).Distinct()];
    }
}
