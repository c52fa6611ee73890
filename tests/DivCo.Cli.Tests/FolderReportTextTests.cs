using DivCo.Cli.Commands;
using DivCo.Protocol.V1;
using DivCo.Training.Data.Folders;

namespace DivCo.Cli.Tests;

public sealed class FolderReportTextTests
{
    [Theory]
    [InlineData("discs: 200, squares: 2", "few images of squares (2)")]
    [InlineData("discs: 2000, squares: 90, stars: 150", "few images of squares (90)")]
    [InlineData("discs: 24, squares: 24", null)]
    public void Classes_with_few_images_are_named(string classes, string? warning)
    {
        var warnings = FolderReportText.FindWarnings(Report(classes));
        Assert.Equal(warning is null ? 0 : 1, warnings.Count);
        Assert.All(warnings, one => Assert.StartsWith($"{warning}: generated images", one, StringComparison.Ordinal));
    }

    [Fact]
    public void Files_that_hold_one_image_instead_of_two_are_suspicious()
    {
        var warnings = FolderReportText.FindWarnings(Report("train: 30") with { Narrow = 30 });
        Assert.StartsWith("30 files are not wider than high", Assert.Single(warnings), StringComparison.Ordinal);
    }

    [Fact]
    public void Everything_that_differs_from_the_files_is_said()
    {
        var report = Report("\u732b: 30, \u72d7: 30") with
        {
            Transparent = 4,
            Animated = 3,
            Grey = 2,
            Squeezed = 60,
            Skipped = ["a/1.png is cut off"],
            LeftOut = [new IgnoredFiles(12, "image", "without a partner of the same name", ["A/1.png", "..."])],
        };
        Assert.Equal(
            [
                "60 images to train on: 30 in \u732b, 30 in \u72d7",
                "  sizes: 60 of 40 x 30; each is squeezed into 32 x 32 (dataset.crop: center takes the middle square instead)",
                "  2 of them are grey and are converted to RGB, because model.channels is 3",
                "  4 of them have transparent pixels, which become white",
                "  3 of them are animated, and only the first frame is used",
                "  pictures can't show some class names, so they show numbers instead: 0 for \u732b, 1 for \u72d7",
                "  left out: a/1.png is cut off",
                "  left out: 12 images without a partner of the same name: A/1.png, ...",
            ],
            new FolderReportText(Trial("class_conditional")).Lines("to train on", report)
        );
    }

    [Fact]
    public void A_single_image_is_described_in_the_singular()
    {
        var report = Report("discs: 1") with { Transparent = 1, Grey = 1 };
        Assert.Equal(
            [
                "1 image to train on: 1 in discs",
                "  sizes: 1 of 40 x 30; each is scaled to 32 x 32",
                "  1 of them is grey and is converted to RGB, because model.channels is 3",
                "  1 of them has transparent pixels, which become white",
            ],
            new FolderReportText(Trial("class_conditional")).Lines("to train on", report)
        );
        Assert.StartsWith(
            "1 pair to train on",
            new FolderReportText(Trial("paired")).Lines("to train on", report).First(),
            StringComparison.Ordinal
        );
    }

    [Theory]
    [InlineData("", "the first image of each pair is the input")]
    [InlineData("BtoA", "the second image of each pair is the input")]
    public void Pairs_say_which_image_is_the_input(string direction, string expected)
    {
        var trial = Trial("paired");
        trial.Dataset.Direction = direction;
        Assert.Contains(new FolderReportText(trial).Lines("to train on", Report("train: 30")), line =>
            line.Contains(expected, StringComparison.Ordinal)
        );
    }

    private static FolderReport Report(string classes)
    {
        var folders = classes
            .Split(", ")
            .Select(part => part.Split(": "))
            .Select(part => KeyValuePair.Create(part[0], int.Parse(part[1])))
            .ToList();
        return new FolderReport(folders, [new("40 x 30", folders.Sum(folder => folder.Value))], 0, Crop: false, [])
        {
            Names = [.. folders.Select(folder => folder.Key)],
        };
    }

    private static TrialSpec Trial(string task) =>
        new()
        {
            Task = task,
            Dataset = new DatasetSpec { Name = "image-folder", Path = "photos" },
            Model = new ModelSpec { ImageSize = 32, Channels = 3 },
        };
}
