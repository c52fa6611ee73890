using DivCo.Training.Data;
using DivCo.Training.Data.Folders;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Common folder layouts and their meaning. The files are empty, because only their names matter.</summary>
public sealed class FolderLayoutTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    /// <summary>Spaces separate the names of files. In the expected text, * stands for the name of the data set's own folder.</summary>
    [Theory]
    [InlineData("cats/1.png dogs/1.png", "cats: cats/1.png; dogs: dogs/1.png", null)]
    [InlineData(
        "train/cats/1.png train/dogs/1.png test/cats/2.png",
        "cats: train/cats/1.png; dogs: train/dogs/1.png",
        "cats: test/cats/2.png"
    )]
    [InlineData("Train/cats/1.png Test/cats/2.png", "cats: Train/cats/1.png", "cats: Test/cats/2.png")]
    [InlineData(
        "TRAINING/cats/1.png Validation/cats/2.png",
        "cats: TRAINING/cats/1.png",
        "cats: Validation/cats/2.png"
    )]
    [InlineData("train/a/1.png val/a/2.png test/a/3.png", "a: train/a/1.png", "a: test/a/3.png")]
    [InlineData("Train/1.png Train/2.png Test/3.png", "*: Train/1.png Train/2.png", "*: Test/3.png")]
    [InlineData("1.png 2.png", "*: 1.png 2.png", null)]
    [InlineData("1.png test/2.png", "*: 1.png", "*: test/2.png")]
    [InlineData(
        "cats/1.png dogs/1.png valid/cats/2.png",
        "cats: cats/1.png; dogs: dogs/1.png",
        "cats: valid/cats/2.png"
    )]
    [InlineData(
        "cats/1.png __MACOSX/cats/._1.png lost+found/x $RECYCLE.BIN/2.png .ipynb_checkpoints/1.png notes/a.txt",
        "cats: cats/1.png",
        null
    )]
    [InlineData("train/bus/1.png train/train/1.png", "bus: train/bus/1.png; train: train/train/1.png", null)]
    [InlineData("train/cats/1.png test/2.png", "cats: train/cats/1.png", null)]
    public void Classes_and_splits_are_found(string files, string training, string? test)
    {
        Add(files);
        Assert.Equal(training, Read(DatasetKind.LabelledImages, Split.Train));
        if (test is not null)
        {
            Assert.Equal(test, Read(DatasetKind.LabelledImages, Split.Test));
            return;
        }

        Assert.True(
            Assert.Throws<DatasetException>(() => Read(DatasetKind.LabelledImages, Split.Test)).IsWithoutTestImages
        );
    }

    [Theory]
    [InlineData("train/1.png test/2.png", "train/1.png", "test/2.png")]
    [InlineData("Train/1.png Val/2.png", "Train/1.png", "Val/2.png")]
    [InlineData("1.png 2.png", "1.png 2.png", null)]
    [InlineData(
        "A/train/1.png A/test/2.png B/train/1.png B/test/2.png",
        "A/train/1.png+B/train/1.png",
        "A/test/2.png+B/test/2.png"
    )]
    [InlineData(
        "trainA/1.png trainB/1.png testA/2.jpg testB/2.png",
        "trainA/1.png+trainB/1.png",
        "testA/2.jpg+testB/2.png"
    )]
    [InlineData("train/b/1.png train/a/1.png", "train/a/1.png+train/b/1.png", null)]
    public void Pairs_are_halves_of_a_file_or_files_of_one_name(string files, string training, string? test)
    {
        Add(files);
        Assert.Equal($"pairs: {training}", Read(DatasetKind.ImagePairs, Split.Train));
        if (test is not null)
        {
            Assert.Equal($"pairs: {test}", Read(DatasetKind.ImagePairs, Split.Test));
        }
    }

    [Theory]
    [InlineData("trainA/1.png trainB/2.png", "A: trainA/1.png; B: trainB/2.png")]
    [InlineData("A/train/1.png B/train/2.png", "A: A/train/1.png; B: B/train/2.png")]
    public void Domains_are_found(string files, string expected)
    {
        Add(files);
        Assert.Equal(expected, Read(DatasetKind.ImageDomains, Split.Train));
    }

    [Theory]
    [InlineData("cats/2019/1.png dogs/1.png", "cats", "2019", "dataset.subfolders: true")]
    [InlineData("bus/1.png car/1.png train/1.png", "in bus")]
    [InlineData("archive/cats/1.png archive/dogs/1.png", "archive", "folder")]
    public void An_ambiguous_folder_is_refused(string files, params string[] values)
    {
        Add(files);
        var refusal = Assert.Throws<DatasetException>(() => Read(DatasetKind.LabelledImages, Split.Train));
        Assert.Mentions(refusal.Message, values);
    }

    [Fact]
    public void Pairs_without_a_common_name_are_refused()
    {
        Add("A/1_a.png B/2_b.png");
        var refusal = Assert.Throws<DatasetException>(() => Read(DatasetKind.ImagePairs, Split.Train));
        Assert.Mentions(refusal.Message, "1_a.png", "2_b.png");
    }

    [Fact]
    public void Folders_named_A_and_B_are_pairs_beside_other_folders()
    {
        Add("A/1.png B/1.png seg/1.png");
        Assert.Equal("pairs: A/1.png+B/1.png", Read(DatasetKind.ImagePairs, Split.Train));
    }

    [Fact]
    public void A_link_to_a_parent_folder_is_not_a_class()
    {
        Add("cats/1.png dogs/1.png");
        Directory.CreateSymbolicLink(_tree.File("all"), _tree.Root);
        Assert.Equal("cats: cats/1.png; dogs: dogs/1.png", Read(DatasetKind.LabelledImages, Split.Train));
    }

    [Theory]
    [InlineData(DatasetKind.LabelledImages, "cats/train/1.png cats/test/2.png dogs/3.png")]
    [InlineData(DatasetKind.ImagePairs, "1.png test/2.png")]
    public void Subfolders_never_bring_test_images_into_the_training(DatasetKind kind, string files)
    {
        Add(files);
        var refusal = Assert.Throws<DatasetException>(() => Read(kind, Split.Train, subfolders: true));
        Assert.Contains("/test ", refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Images_of_folders_within_a_class_are_taken_where_the_trial_says_so()
    {
        Add("cats/1.png cats/2019/2.png cats/.trash/3.png dogs/old/new/4.png");
        Assert.Equal(
            "cats: cats/1.png cats/2019/2.png; dogs: dogs/old/new/4.png",
            Read(DatasetKind.LabelledImages, Split.Train, subfolders: true)
        );
    }

    /// <summary>Every file is either used or counted as left out.</summary>
    [Fact]
    public void Whatever_is_left_out_is_counted_with_the_reason()
    {
        Add(
            "train/cats/1.png train/cats/Thumbs.db train/cats/.DS_Store train/cats/older/2.png train/cats/older/3.png train/4.png train/labels.csv "
                + "train/cats/5.jfif train/empty/notes.txt test/cats/6.png extra/7.png __MACOSX/8.png"
        );
        var root = new FolderTree(_tree.Root);
        var request = _tree.Request(DatasetKind.LabelledImages, 8);
        var layouts = new[] { Split.Train, Split.Test }.Select(split =>
            FolderLayout.Read(root, request with { Split = split })
        );
        Assert.Equal(
            [
                (1, "folder", "__MACOSX"),
                (1, "image", "extra"),
                (1, "image", "train/4.png"),
                (2, "file", "train/cats/.DS_Store train/cats/Thumbs.db"),
                (2, "image", "train/cats/older"),
                (1, "folder", "train/empty"),
                (2, "file", "train/labels.csv train/cats/5.jfif"),
            ],
            IgnoredFiles
                .Find(root, layouts)
                .OrderBy(files => files.Examples[0], StringComparer.Ordinal)
                .Select(files => (files.Count, files.What, string.Join(' ', files.Examples)))
        );
    }

    private void Add(string files)
    {
        foreach (var file in files.Split(' '))
        {
            _tree.Add(file, []);
        }
    }

    private string Read(DatasetKind kind, Split split, bool subfolders = false)
    {
        var request = _tree.Request(kind, 8, split) with { Subfolders = subfolders };
        var own = Path.GetFileName(_tree.Root);
        return string.Join(
            "; ",
            FolderLayout
                .Read(new FolderTree(_tree.Root), request)
                .Parts.Select(part =>
                    $"{(part.Name == own ? "*" : part.Name)}: {string.Join(' ', part.Files.Select(Shown))}"
                )
        );

        string Shown(ImageFile file) =>
            Path.GetRelativePath(_tree.Root, file.Path)
            + (file.Target is null ? "" : $"+{Path.GetRelativePath(_tree.Root, file.Target)}");
    }
}
