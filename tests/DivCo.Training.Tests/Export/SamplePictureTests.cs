using DivCo.Training.Config;
using DivCo.Training.Export;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Tests.Tasks.Unpaired;
using SkiaSharp;

namespace DivCo.Training.Tests.Export;

public sealed class SamplePictureTests
{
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

    private static RowTensor Fill(string name, int level) =>
        RowTensor.FromFloats(name, [1, 32, 32], Enumerable.Repeat((level / 127.5f) - 1, 32 * 32).ToArray());

    /// <summary>Returns the grey levels of the images in a picture with one row, from left to right.</summary>
    private static int[] ReadLevels(TrainingConfig config, RowTensor[] data, RowTensor[][] draws)
    {
        var picture = new SamplePicture(config, [new DataRow("", "") { Read = () => data }]);
        Array.ForEach(draws, draw => picture.AddDraw(row: 0, draw));
        using var bitmap = SKBitmap.Decode(picture.EncodePng());
        var levels = Enumerable.Range(0, bitmap.Width).Select(x => (int)bitmap.GetPixel(x, bitmap.Height - 10).Red);
        return [.. levels.Where(level => level != SampleGrid.GutterLevel).Distinct()];
    }
}
