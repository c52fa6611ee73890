using DivCo.Training.Data;
using DivCo.Training.Export;
using DivCo.Training.Tests.Tasks.Paired;
using SkiaSharp;

namespace DivCo.Training.Tests.Export;

public sealed class SamplePictureTests
{
    private const int HeadingHeight = 20;

    [Theory]
    [InlineData(32, 32, 98, 3)]
    [InlineData(96, 2, 4, 0)] // too narrow for a letter
    public void A_row_of_pairs_has_its_input_its_target_and_its_samples_under_headings(
        int height,
        int width,
        int cell,
        int headings
    )
    {
        var pairs = new WavePairs(1, 1, new(height, width));
        var input = new float[pairs.InputLength];
        var target = new float[pairs.ImageLength];
        pairs.CopyPair(7, Augmentation.None, input, target);
        var grey = new float[FixedSamples.PerCondition * pairs.ImageLength];

        using var picture = SKBitmap.Decode(SamplePicture.EncodePng(pairs, [7], grey));
        Assert.Equal(((2 + FixedSamples.PerCondition) * cell) + 2, picture.Width);
        Assert.Equal(
            [SampleGrid.Level(input[width - 1]), SampleGrid.Level(target[width - 1]), 128],
            Enumerable.Range(1, 3).Select(column => picture.GetPixel((column * cell) - 1, HeadingHeight + 2).Red)
        );

        var written =
            from x in Enumerable.Range(0, picture.Width)
            from y in Enumerable.Range(0, HeadingHeight)
            where picture.GetPixel(x, y).Red > 200
            select x / cell;
        Assert.Equal(Enumerable.Range(0, headings), written.Distinct());
    }
}
