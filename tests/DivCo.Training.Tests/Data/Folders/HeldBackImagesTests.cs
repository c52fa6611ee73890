using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Folders with few test images, or none.</summary>
public sealed class HeldBackImagesTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Fact]
    public void A_class_may_have_no_test_images()
    {
        foreach (var name in (string[])["a", "b", "c", "d"])
        {
            _tree.Add($"train/{name}/1.png", 1, 32, 32);
        }

        _tree.Add("test/b/1.png", 5, 32, 32).Add("test/b/2.png", 6, 32, 32).Add("test/d/1.png", 7, 32, 32);
        var test = (LabelledImages)DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, 32, Split.Test));
        Assert.Equal(["a", "b", "c", "d"], test.ClassNames);
        Assert.Equal([1, 1, 3], Enumerable.Range(0, test.Count).Select(test.Label));
        var image = new float[test.ImageLength];
        test.CopyImage(2, image);
        Assert.Equal((ImageTree.Level(7, 0, 0, 0) / 127.5) - 1, image[0], 0.01);
    }

    [Fact]
    public void The_error_says_whether_test_images_are_missing()
    {
        _tree.Add("train/a/1.png", 1, 32, 32);
        Assert.True(Refusal(Split.Test).IsWithoutTestImages);
        _tree.Add("test/stranger/1.png", 1, 32, 32);
        Assert.False(Refusal(Split.Test).IsWithoutTestImages);

        DatasetException Refusal(Split split) =>
            Assert.Throws<DatasetException>(() =>
                DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, 32, split))
            );
    }

    /// <summary>The trial doesn't say whether to crop, so the folder's images decide. The checkpoint records the decision.</summary>
    [Theory]
    [InlineData(48, false)]
    [InlineData(32, true)]
    public void A_checkpoint_knows_how_its_images_were_prepared(int lastWidth, bool crop)
    {
        for (var i = 0; i < 8; i++)
        {
            _tree.Add($"train/{i % 2}/{i}.png", i, i == 7 ? lastWidth : 48, 32);
        }

        using var folder = new TrainingFolder
        {
            Data = DatasetCatalog.Open(
                _tree.Request(DatasetKind.LabelledImages, 32, channels: 1) with
                {
                    LoadSize = 36,
                }
            ),
        };
        folder.Run(TestTrials.Config() with { Steps = 1 }, 1);
        Assert.Equal(new ImagePreparation(36, crop), folder.Written[0].Manifest.Preparation);
    }
}
