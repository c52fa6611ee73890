using DivCo.Training.Data;
using DivCo.Training.Python;
using DivCo.Training.Sampling;

namespace DivCo.Training.Tests.Sampling;

public sealed class TilerTests
{
    private const int Crop = 24;

    /// <param name="multiple">1 for a network that takes any length, although it has a stride.</param>
    /// <param name="factor">Number of results for each block of <paramref name="stride"/> values.</param>
    [Theory]
    [InlineData(1, 1, 1)]
    [InlineData(1, 1, 3)]
    [InlineData(4, 4, 4)]
    [InlineData(4, 1, 8)]
    [InlineData(3, 1, 3)]
    [InlineData(4, 4, 1)]
    [InlineData(6, 6, 2)]
    public void Tiles_do_not_change_the_result_of_a_network_whose_reach_the_overlap_covers(
        int stride,
        int multiple,
        int factor
    )
    {
        var grid = RowGrid.Infer([CreateField("x", Crop)], [CreateField("x", 1)])!;
        var sizes = new DeclaredSizes(new([multiple], [1000], Of: null), grid, grid.Tensors[0]);
        var rule = sizes.CreateRule(size => [CreateField("y", size[0] * factor / stride)]);
        Assert.Equal(multiple, rule.Axes[0].Multiple);
        foreach (var length in Enumerable.Range(1, 200))
        {
            float[] values = [.. Enumerable.Range(0, length).Select(i => (float)(i * i % 31))];
            var padded = Enumerable.Range(0, Math.Max(Crop, (length + multiple - 1) / multiple * multiple));
            float[] mirrored =
            [
                .. padded.Select(i => values[Math.Min(i % (2 * length), (2 * length) - 1 - (i % (2 * length)))]),
            ];
            var expected = Convolve(mirrored).Take(((length * factor) + stride - 1) / stride);
            foreach (var tile in (int[])[36, 50, 77, 1000])
            {
                var tiler = new Tiler(rule, new([tile], [2 * stride]));
                Assert.Empty(tiler.FindErrors());
                var results = tiler.Translate([RowTensor.FromFloats("x", [length], values)], [length], Generate);
                Assert.Equal(expected, results[0].ToFloats());
            }
        }

        RowTensor[] Generate(IReadOnlyList<RowTensor> tile)
        {
            var result = Convolve(tile[0].ToFloats());
            return [RowTensor.FromFloats("y", [result.Length], result)];
        }

        // Each result is the weighted sum of its block and of the two next to it. Beyond the ends are zeros.
        float[] Convolve(float[] input) =>
            [
                .. from i in Enumerable.Range(0, input.Length * factor / stride)
                let first = ((i / factor) - 1) * stride
                select Enumerable.Range(0, 3 * stride).Sum(k => (k + 1) * input.ElementAtOrDefault(first + k)),
            ];
    }

    [Fact]
    public void A_network_with_one_size_gets_only_that_size_and_each_result_comes_from_one_tile()
    {
        foreach (var size in Enumerable.Range(1, 200))
        {
            var spans = Tiler.Split(size, AxisRule.CreateFixed(Crop, multiple: 2), Crop, overlap: 3);
            Assert.All(spans, span => Assert.Equal((Crop, 0), (span.Length, span.Start % 2)));
            var kept = spans.SelectMany(span => Enumerable.Range(span.KeptStart, span.KeptEnd - span.KeptStart));
            Assert.Equal(Enumerable.Range(0, size), kept);
        }
    }

    [Fact]
    public void Tiles_stay_within_the_memory_unless_the_user_names_larger_ones()
    {
        TensorField[] images = [new("input", [3, 32, 32], IsInteger: false)];
        var grid = RowGrid.ForImages(images)!;
        var rule = SizeRule.ForBuiltIn(grid, grid.Tensors[0], images, (Least: 8, Multiple: 8), mostPixels: 100_000);
        var tile = new Tiler(rule, TileOptions.Default).ChooseTile([1356, 2040]);
        Assert.InRange(tile[0] * tile[1], 70_000, 100_000);
        Assert.Equal([104, 504], new Tiler(rule, TileOptions.Default).ChooseTile([100, 500]));
        Assert.Equal([1360, 2000], new Tiler(rule, new([2001], [])).ChooseTile([1356, 2040]));
        Assert.Mentions(Assert.Single(new Tiler(rule, new([64], [29])).FindErrors()), "--overlap", "29", "28");
    }

    private static TensorField CreateField(string name, int length) => new(name, [length], IsInteger: false);
}
