using DivCo.Training.Pictures;
using DivCo.Training.Sampling;

namespace DivCo.Training.Tests.Pictures;

public sealed class TensorViewTests
{
    [Theory]
    [InlineData("Number 1 1 1")]
    [InlineData("Curves 1 2 320", 1L, 8192L)]
    [InlineData("Curves 2 2 320", 2L, 100L)]
    [InlineData("Map 1 80 32", 80L, 32L)]
    [InlineData("Map 3 256 128", 3L, 512L, 256L)]
    [InlineData("Map 1 6 7", 1L, 16L, 6L, 7L)]
    [InlineData("Map 2 6 7", 2L, 16L, 6L, 7L)]
    public void The_shape_decides_how_a_tensor_is_drawn(string expected, params long[] shape)
    {
        var values = new float[shape.Aggregate(1L, (product, side) => product * side)];
        var view = TensorView.Create(new("x", shape, IsInteger: false), values, isImage: false);
        Assert.Equal(expected, $"{view.Kind} {view.Channels} {view.Size.Height} {view.Size.Width}");
    }

    [Fact]
    public void A_volume_shows_the_middle_slice_of_each_channel()
    {
        float[] values = [.. Enumerable.Range(0, 40).Select(number => (float)number)];
        var view = TensorView.Create(new("scan", [2, 5, 2, 2], IsInteger: false), values, isImage: false);
        Assert.Equal([8f, 9, 10, 11, 28, 29, 30, 31], view.Values);
    }

    [Fact]
    public void A_sample_is_drawn_in_the_range_of_its_real_tensor()
    {
        Assert.Equal(Draw(3000), Draw(9000));
        Assert.NotEqual(Draw(3000), Draw(2000));
        Assert.Equal(Draw(-1000), Draw(float.NaN));

        static byte[] Draw(float last)
        {
            var real = RowTensor.FromFloats("scan", [2, 2], [-1000, 0, 0, 3000]);
            var sample = RowTensor.FromFloats("scan", [2, 2], [0, 0, 0, last]);
            var picture = new SamplePicture(
                TestTrials.Config(),
                new Dictionary<string, int>(),
                [new DataRow("0", "row 0") { Read = () => [real] }]
            );
            picture.AddDraw(row: 0, [sample]);
            return picture.EncodePng();
        }
    }
}
