using DivCo.Training.Data;
using DivCo.Training.Pictures;
using DivCo.Training.Sampling;
using SkiaSharp;

namespace DivCo.Training.Tests.Pictures;

public sealed class ScatterPlotTests
{
    /// <summary>With their margins, the axes go from -1 to 5, and from -100 to 500.</summary>
    private static readonly RowTensor[][] _data =
    [
        .. Enumerable.Repeat(CreateRow(0, 0, label: 0), 100),
        .. Enumerable.Repeat(CreateRow(4, 400, label: 1), 100),
    ];

    [Fact]
    public void A_sample_has_its_place_and_the_colour_of_its_class_over_the_dimmed_data()
    {
        var file = Draw(_data, CreateRow(1, 300, label: 1));
        var first = ReadPixel(file, cell: 0, right: 1, down: 5);
        var second = ReadPixel(file, cell: 0, right: 5, down: 1);
        Assert.Distinct([first, second, SKColors.Black]);
        Assert.Equal(second, ReadPixel(file, cell: 1, right: 2, down: 2));
        Assert.Equal(SKColors.Black, ReadPixel(file, cell: 0, right: 2, down: 2));
        Assert.InRange(ReadPixel(file, cell: 1, right: 1, down: 5).Red, 1, first.Red / 2);
    }

    [Theory]
    [InlineData(float.NaN)]
    [InlineData(float.NegativeInfinity)]
    [InlineData(float.MaxValue)]
    public void A_wild_point_changes_only_the_heading(float value)
    {
        var usual = Draw(_data, CreateRow(1, 300));
        var wild = Draw([.. _data, CreateRow(value, 0)], CreateRow(1, 300), CreateRow(2, value));
        using var expected = SKBitmap.Decode(usual.Png.Span);
        using var actual = SKBitmap.Decode(wild.Png.Span);
        var heading = usual.Rows[0].Cells[0].Y * expected.RowBytes;
        Assert.True(expected.GetPixelSpan()[heading..].SequenceEqual(actual.GetPixelSpan()[heading..]));
        Assert.False(expected.GetPixelSpan()[..heading].SequenceEqual(actual.GetPixelSpan()[..heading]));
    }

    [Theory]
    [InlineData(0f, 0f)]
    [InlineData(float.MaxValue, float.MaxValue)]
    [InlineData(float.NaN, 0f)]
    public void Data_without_a_range_still_get_axes(float real, float middle)
    {
        var file = Draw([CreateRow(real, real)], CreateRow(middle, middle));
        Assert.Equal(SKColors.White, ReadPixel(file, cell: 1, right: 3, down: 3));
    }

    [Theory]
    [InlineData(-90)]
    [InlineData(490)]
    public void A_thumbnail_keeps_the_edges_of_the_plot(float y)
    {
        using var card = SKBitmap.Decode(Thumbnail.Create(Draw(_data, CreateRow(2, y))));
        Assert.InRange(card.Pixels.Max(pixel => pixel.Green), 180, 255);
    }

    [Fact]
    public void Only_generated_points_of_small_rows_are_plotted()
    {
        var point = new TensorField("point", [2], IsInteger: false);
        var label = new TensorField("label", [], IsInteger: true);
        var image = new TensorField("image", [1, 16, 16], IsInteger: false);
        var tokens = new TensorField("tokens", [2], IsInteger: true);
        Assert.True(CanShow([point], point));
        Assert.True(CanShow([point, label], point, label));
        Assert.False(CanShow([point]));
        Assert.False(CanShow([point], point with { Name = "logits" }));
        Assert.False(CanShow([point], point, image));
        Assert.False(CanShow([point, image], point));
        Assert.False(CanShow([tokens], tokens));

        static bool CanShow(TensorField[] batch, params TensorField[] outputs) =>
            ScatterPlot.CanShow(new(batch, outputs, Inputs: [], Sized: [], IsRandom: true, Measure: null, Rows: 8));
    }

    private static RowTensor[] CreateRow(float x, float y) => [RowTensor.FromFloats("point", [2], [x, y])];

    private static RowTensor[] CreateRow(float x, float y, long label) =>
        [.. CreateRow(x, y), new(new("label", [], IsInteger: true), BitConverter.GetBytes(label))];

    private static PictureFile Draw(RowTensor[][] data, params RowTensor[][] samples) =>
        PictureFile.Parse(ScatterPlot.EncodePng(["point"], data, samples));

    /// <summary>Returns a pixel whose place is given in sixths of its cell.</summary>
    private static SKColor ReadPixel(PictureFile file, int cell, int right, int down)
    {
        using var bitmap = SKBitmap.Decode(file.Png.Span);
        var place = file.Rows[0].Cells[cell];
        return bitmap.GetPixel(place.X + (place.Width * right / 6), place.Y + (place.Height * down / 6));
    }
}
