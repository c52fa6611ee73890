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
