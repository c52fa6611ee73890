using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;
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

    [Theory]
    [InlineData(2, 50, 9, 45)]
    [InlineData(1, 50, 9, 0)]
    [InlineData(2, 100, 1, 0)]
    [InlineData(2, 11, 9, 0)]
    [InlineData(2, 2000, 50, 1000)]
    public void The_share_counts_over_all_classes(int version, int classes, int size, int heldOut)
    {
        var request = _tree.Request(DatasetKind.LabelledImages, 4) with { SplitVersion = version };
        var parts = Enumerable.Range(0, classes).Select(number => ($"{number}", size)).ToList();
        var counts = HeldOutShare.Divide(parts, request with { Validation = HeldOutShare.Choose(parts, request) });
        Assert.Equal(heldOut, counts.Sum());
        Assert.InRange(counts.Max(), 0, 1);
    }

    [Fact]
    public void Small_classes_beside_a_large_one_get_their_share_and_keep_a_training_image()
    {
        var request = CreateLatest(DatasetKind.LabelledImages) with { Validation = 0.5 };
        List<(string, int)> parts =
        [
            ("large", 1000),
            .. Enumerable.Range(0, 200).Select(number => ($"{number}", 1 + (number % 2))),
        ];
        Assert.All(parts.Zip(HeldOutShare.Divide(parts, request)), one => Assert.True(one.Second < one.First.Item2));
        Assert.InRange(HeldOutShare.Divide(parts, request with { Validation = 0.1 })[1..].Sum(), 10, 35);
    }

    [Fact]
    public void A_small_domain_beside_a_large_one_gives_ten_images()
    {
        var request = CreateLatest(DatasetKind.ImageDomains);
        List<(string, int)> parts = [("A", 150), ("B", 50_000)];
        Assert.Equal(
            10,
            HeldOutShare.Divide(parts, request with { Validation = HeldOutShare.Choose(parts, request) })[0]
        );
    }

    [Theory]
    [InlineData("train/a test/a", null, "train/a", "")]
    [InlineData("train/a test/a val/a", null, "train/a", "val/a")]
    [InlineData("train/a train/test", null, "train/a train/test", "")]
    [InlineData("a Test", "{class}/*", "a", "")]
    [InlineData("one/a test/a one/testA", "**/*", "one/a", "")]
    [InlineData("one test two", "{*|two}/*", "one", "two")]
    [InlineData("train/a test/a", "{train|test}/{class}/*", "train/a", "test/a")]
    [InlineData("train test", "test/*", "test", "")]
    public void A_test_folder_is_only_used_if_a_pattern_names_it(
        string folders,
        string? pattern,
        string training,
        string validation
    )
    {
        Array.ForEach(folders.Split(' '), folder => Add(folder, 1));
        var request = CreateLatest(DatasetKind.LabelledImages) with { Patterns = new(Images: pattern) };
        var root = new FolderTree(_tree.Root);
        Assert.Equal(
            (training, validation),
            (Show(FolderLayout.Read(root, request)), Show(FolderLayout.FindTest(root, request)))
        );

        string Show(FolderLayout? layout) =>
            string.Join(' ', layout?.Files.Select(file => Path.GetDirectoryName(root.NameOf(file.Path))) ?? []);
    }

    [Fact]
    public void Beside_a_test_folder_the_validation_images_come_from_the_training_images()
    {
        Add("trainA", 8);
        Add("trainB", 8);
        Add("testA", 2);
        Add("testB", 2);
        var request = CreateLatest(DatasetKind.ImageDomains) with { Validation = 0.25, Split = Split.Test };
        Assert.Equal(4, List(request).Count(path => path.Contains("/train", StringComparison.Ordinal)));
    }

    private DatasetRequest CreateLatest(DatasetKind kind) =>
        _tree.Request(kind, 4) with
        {
            SplitVersion = SplitFields.LatestVersion,
        };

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
