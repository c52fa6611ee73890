using System.Drawing;
using System.Globalization;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;

namespace DivCo.Training.Tests.Data.Folders;

public sealed class FolderGuessTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Theory]
    [InlineData("cats/1.png dogs/1.png dogs/2.png", 8, DatasetKind.LabelledImages, 3, 0)]
    [InlineData("cats/1.png dogs/1.png test/cats/2.png", 8, DatasetKind.LabelledImages, 2, 1)]
    [InlineData("1.png 2.png", 8, DatasetKind.LabelledImages, 2, 0)]
    [InlineData("train/1.png train/2.png test/3.png", 16, DatasetKind.ImagePairs, 2, 1)]
    [InlineData("A/train/1.png B/train/1.png", 8, DatasetKind.ImagePairs, 1, 0)]
    [InlineData("cats/1.png cats/2.png dogs/1.png dogs/2.png", 8, DatasetKind.LabelledImages, 4, 0)]
    [InlineData("trainA/horse_1.png trainB/zebra_1.png", 8, DatasetKind.ImageDomains, 1, 0)]
    [InlineData("A/1.png A/2.png A/3.png B/3.png B/4.png B/5.png", 8, DatasetKind.ImageDomains, 3, 0)]
    [InlineData("trainA/1.png trainA/2.png trainB/3.png", 8, DatasetKind.ImageDomains, 1, 0)]
    public void A_folder_shows_its_kind(string files, int width, DatasetKind kind, int images, int heldBack)
    {
        foreach (var file in files.Split(' '))
        {
            _tree.Add(file, 1, width, 8);
        }

        var guess = FolderGuess.Create(_tree.Root);
        Assert.Equal((kind, false, images, heldBack), (guess.Kind, guess.Subfolders, guess.Images, guess.HeldBack));
        Assert.Equal(width == 16, guess.AreHalves);
    }

    [Theory]
    [InlineData("A/1.png B/1.png", 8, "unpaired")]
    [InlineData("A/1.png B/1.png", 8, "class_conditional")]
    [InlineData("1.png 2.png", 16, "class_conditional")]
    [InlineData("1.png 2.png", 24, "paired")]
    public void A_chosen_task_overrules_the_guess(string files, int width, string task)
    {
        foreach (var file in files.Split(' '))
        {
            _tree.Add(file, 1, width, 8);
        }

        Assert.NotEqual(DatasetKinds.NeededBy(task), FolderGuess.Create(_tree.Root).Kind);
        Assert.Equal(DatasetKinds.NeededBy(task), FolderGuess.Create(_tree.Root, task).Kind);
    }

    [Theory]
    [InlineData("train_A train_B test_A test_B")]
    [InlineData("train_img train_label")]
    [InlineData("train2017 val2017")]
    [InlineData("images testImages")]
    [InlineData("trainset testset")]
    [InlineData("our485 eval15")]
    public void Folders_that_are_named_like_splits_are_only_classes_if_the_user_says_so(string folders)
    {
        var names = folders.Split(' ');
        Array.ForEach(names, name => _tree.Add($"{name}/1.png", 1, 8, 8));
        var refusal = Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root));
        Assert.Mentions(refusal.Message, names[^1], "ln -s", "--task class_conditional");
        Assert.Equal(names.Length, FolderGuess.Create(_tree.Root, "class_conditional").Parts.Count);
    }

    [Fact]
    public void A_class_inside_a_split_may_have_any_name()
    {
        _tree.Add("train/bullet_train/1.png", 1, 8, 8).Add("train/test_tube/2.png", 2, 8, 8);
        Assert.Equal(2, FolderGuess.Create(_tree.Root).Parts.Count);
    }

    [Theory]
    [InlineData("photos/{0}", "shapes/{0}", 1)]
    [InlineData("train/photos/{0}", "train/shapes/{0}_mask", 1)]
    [InlineData("photos/7_{0}", "shapes/7_{0}", 4)]
    [InlineData("photos/low{0}", "shapes/normal{0:0000}", 1)]
    [InlineData("photos/{0}_{0}_0.{0}", "shapes/{0}", 1)]
    public void Similar_names_are_only_refused_as_classes_if_they_show_the_same_scenes(
        string photos,
        string shapes,
        int photosPerShape
    )
    {
        AddScenes($"same/{photos}", $"same/{shapes}", photosPerShape, shift: 0);
        var refusal = Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.File("same")));
        Assert.Mentions(refusal.Message, "photos", "shapes", "trainA", "trainB");

        AddScenes($"other/{photos}", $"other/{shapes}", photosPerShape, shift: 100);
        Assert.Equal([12 * photosPerShape, 12], FolderGuess.Create(_tree.File("other")).Parts);
    }

    [Fact]
    public void Letters_are_only_sides_if_the_user_says_so()
    {
        _tree.Add("train/A/1.png", 1, 8, 8).Add("train/B/1.png", 2, 8, 8).Add("train/C/1.png", 3, 8, 8);
        Assert.Mentions(Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root)).Message, "--task");
        Assert.Equal(DatasetKind.ImagePairs, FolderGuess.Create(_tree.Root, "paired").Kind);
    }

    [Fact]
    public void Pairs_with_two_names_are_only_domains_if_the_user_says_so()
    {
        AddScenes("trainA/{0}_rain", "trainB/{0}_clean", photosPerShape: 1, shift: 0);
        var refusal = Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root));
        Assert.Mentions(refusal.Message, "0_rain.png", "0_clean.png", "--task unpaired");
        Assert.Equal(DatasetKind.ImageDomains, FolderGuess.Create(_tree.Root, "unpaired").Kind);
    }

    [Fact]
    public void Test_images_of_one_side_get_a_warning_that_names_the_other()
    {
        _tree.Add("trainA/1.png", 1, 8, 8).Add("trainB/2.png", 2, 8, 8).Add("testA/3.png", 3, 8, 8);
        Assert.Mentions(FolderReport.Create(_tree.Request(DatasetKind.ImageDomains, 8)).Doubt!, "testA", "testB");
    }

    [Fact]
    public void Images_that_lie_deeper_are_found()
    {
        _tree.Add("cats/2019/1.png", 1, 8, 8).Add("dogs/2.png", 2, 8, 8);
        Assert.True(FolderGuess.Create(_tree.Root) is { Subfolders: true, Images: 2 });
    }

    [Fact]
    public void A_folder_around_the_classes_is_not_taken_for_one_class()
    {
        _tree.Add("archive/cats/1.png", 1, 8, 8).Add("archive/dogs/2.png", 2, 8, 8);
        var refusal = Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root));
        Assert.Contains(_tree.File("archive"), refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_folder_without_images_is_refused() =>
        Assert.Mentions(Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root)).Message, "no images");

    /// <summary>Adds twelve shapes, and their photos. The formats of the paths take a number.</summary>
    /// <param name="shift">Unless it's 0, the shapes show other scenes.</param>
    private void AddScenes(string photos, string shapes, int photosPerShape, int shift)
    {
        foreach (var number in Enumerable.Range(0, 12 * photosPerShape))
        {
            _tree.Add(Name(photos, number), DrawSquare(number, inside: 40, outside: 200));
        }

        foreach (var number in Enumerable.Range(0, 12))
        {
            _tree.Add(Name(shapes, number), DrawSquare(number + shift, inside: 255, outside: 0));
        }

        static string Name(string format, int number) =>
            string.Format(CultureInfo.InvariantCulture, format, number) + ".png";

        static byte[] DrawSquare(int scene, int inside, int outside)
        {
            var place = new Random(scene * scene * 7919);
            var square = new Rectangle(place.Next(24), place.Next(24), 16, 16);
            return ImagePng.Draw(40, 40, 1, 8, (_, x, y) => square.Contains(x, y) ? inside : outside);
        }
    }
}
