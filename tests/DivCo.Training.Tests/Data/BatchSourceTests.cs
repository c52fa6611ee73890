using DivCo.Images;
using DivCo.Tasks.Data;
using DivCo.Training.Tests.Data.Folders;

namespace DivCo.Training.Tests.Data;

/// <summary>Folders of images as rows of named tensors.</summary>
public sealed class BatchSourceTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Fact]
    public void Classes_can_be_balanced()
    {
        AddImages(a: 7, b: 1);
        var source = Open(_tree.Request(DatasetKind.LabelledImages, 4));
        var rows = BatchValues.Draw(source, steps: 50);
        Assert.Equal(25, rows.Sum(row => row["label"][0]));
        Assert.InRange(BatchValues.Draw(source, steps: 50, balance: true).Sum(row => row["label"][0]), 75, 125);
    }

    [Fact]
    public void Domains_are_drawn_and_mirrored_independently()
    {
        AddImages(a: 2, b: 4);
        var source = Open(_tree.Request(DatasetKind.ImageDomains, 4) with { Flip = true });
        var rows = BatchValues.Draw(source, steps: 80);
        Assert.Equal(2 * 2 * 4 * 2, rows.DistinctBy(row => (row["a"][0], row["b"][0])).Count());
    }

    [Fact]
    public void Pairs_are_refused_if_most_have_two_scales()
    {
        foreach (var (number, side) in new[] { 16, 24, 24, 24 }.Index())
        {
            _tree.Add($"A/{number}.png", seed: number, 8, 8).Add($"B/{number}.png", seed: number, side, side);
        }

        var error = Assert.Throws<DatasetException>(() => Open(_tree.Request(DatasetKind.ImagePairs, 8)));
        Assert.Mentions(error.Message, "dataset.path", "1 to 3", "your own loop");
    }

    private static BatchSource Open(DatasetRequest request) => BatchSource.For(DatasetCatalog.Open(request));

    private void AddImages(int a, int b)
    {
        for (var i = 0; i < a + b; i++)
        {
            _tree.Add($"{(i < a ? "A" : "B")}/{i}.png", seed: i, 4, 4);
        }
    }
}
