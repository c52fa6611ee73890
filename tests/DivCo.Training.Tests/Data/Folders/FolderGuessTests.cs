using System.Drawing;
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
    [InlineData("", "", 0)]
    [InlineData("train/", "_mask", 0)]
    [InlineData("", "", 100)]
    public void Equal_names_are_only_refused_as_classes_if_they_show_the_same_scenes(
        string split,
        string ending,
        int otherScenes
    )
    {
        foreach (var number in Enumerable.Range(0, 12))
        {
            _tree.Add($"{split}photos/{number}.png", DrawSquare(number, inside: 40, outside: 200));
            _tree.Add($"{split}shapes/{number}{ending}.png", DrawSquare(number + otherScenes, inside: 255, outside: 0));
        }

        if (otherScenes > 0)
        {
            Assert.Equal([12, 12], FolderGuess.Create(_tree.Root).Parts);
            return;
        }

        var refusal = Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root));
        Assert.Mentions(refusal.Message, "photos", "shapes", "trainA", "trainB");

        static byte[] DrawSquare(int scene, int inside, int outside)
        {
            var place = new Random(scene * scene * 7919);
            var square = new Rectangle(place.Next(24), place.Next(24), 16, 16);
            return ImagePng.Draw(40, 40, 1, 8, (_, x, y) => square.Contains(x, y) ? inside : outside);
        }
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
}
