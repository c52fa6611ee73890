using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Tasks.Data;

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

    [Theory]
    [InlineData(0.3, 15)]
    [InlineData(0.58, 29)]
    [InlineData(1e-5, 0)]
    public void A_share_counts_as_it_is_written(double share, int heldOut)
    {
        Add("cats", 50);
        var training = List(Request(DatasetKind.LabelledImages) with { Validation = share });
        Assert.Equal(50 - heldOut, training.Count);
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

    [Theory]
    [InlineData(60, 12)]
    [InlineData(49, 0)]
    public void By_default_a_tenth_is_set_aside_unless_that_is_too_few(int perClass, int heldOut)
    {
        foreach (var number in Enumerable.Range(0, 2 * perClass))
        {
            _tree.Add($"{number % 2}/{number}.png", number, 4, 4);
        }

        var report = FolderReport.Create(_tree.Request(DatasetKind.LabelledImages, 4) with { HoldsOut = true });
        Assert.Equal(((2 * perClass) - heldOut, heldOut), (report.Count, report.HeldBack));
    }

    [Fact]
    public void Copies_of_validation_images_are_left_out_unless_a_class_has_nothing_else()
    {
        Add("train/cats", 5);
        Add("test/cats", 2);
        _tree.Add("train/dogs/0.png", 77, 4, 4).Add("test/dogs/9.png", 77, 4, 4);
        var request = _tree.Request(DatasetKind.LabelledImages, 4);
        var report = FolderReport.Create(request with { HoldsOut = true });
        Assert.Equal(["train/cats/0.png", "train/cats/1.png"], report.Copies);
        Assert.Equal((4, 3, 0), (report.Count, report.HeldBack, report.LeftOut.Count));
        Assert.Equal(6, FolderReport.Create(request).Count);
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
