using DivCo.Tasks.Data;
using DivCo.Tasks.Data.Folders;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>The split that <c>dataset.validation</c> makes.</summary>
public sealed class HeldOutImagesTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Theory]
    [InlineData(DatasetKind.LabelledImages, "cats", "dogs", 10)]
    [InlineData(DatasetKind.ImageDomains, "trainA", "trainB", 10)]
    [InlineData(DatasetKind.ImagePairs, "A", "B", 5)]
    public void Each_image_is_in_exactly_one_split(DatasetKind kind, string first, string second, int heldOut)
    {
        Add(first, 20);
        Add(second, 20);
        var request = Request(kind);
        var test = List(request with { Split = Split.Test });
        Assert.Equal(heldOut, test.Count);
        Assert.Equal(List(request with { Validation = 0 }).Order(), List(request).Concat(test).Order());

        var report = FolderReport.Create(request);
        Assert.Equal((3 * heldOut, heldOut, 0), (report.Count, report.HeldBack, report.LeftOut.Count));
        Assert.NotEqual(
            DatasetCatalog.Open(request with { Validation = 0 }).Sha256,
            DatasetCatalog.Open(request).Sha256
        );
    }

    [Fact]
    public void A_new_image_moves_at_most_one_other_to_the_training()
    {
        Add("cats", 40);
        var request = Request(DatasetKind.LabelledImages) with { Split = Split.Test };
        var before = List(request);
        _tree.Add("cats/00.png", 99, 4, 4);
        Assert.InRange(before.Except(List(request)).Count(), 0, 1);
    }

    [Fact]
    public void A_folder_with_its_own_test_images_is_refused()
    {
        Add("train/cats", 4);
        Add("test/cats", 1);
        var error = Assert.Throws<DatasetException>(() => List(Request(DatasetKind.LabelledImages)));
        Assert.Mentions(error.Message, "dataset.validation", "0.25", "validation images");
    }

    private DatasetRequest Request(DatasetKind kind) => _tree.Request(kind, 4) with { Validation = 0.25 };

    private List<string> List(DatasetRequest request) =>
        [.. FolderLayout.Read(new FolderTree(_tree.Root), request).Files.Select(file => file.Path)];

    private void Add(string folder, int count)
    {
        for (var i = 0; i < count; i++)
        {
            _tree.Add($"{folder}/{i}.png", i, 4, 4);
        }
    }
}
