using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Images.Folders;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests;

public sealed class FolderReportTextTests
{
    [Theory]
    [InlineData("discs: 200, squares: 2", "squares (2)")]
    [InlineData("discs: 2000, squares: 90, stars: 150", "squares (90)")]
    [InlineData("discs: 24, squares: 24", null)]
    public void Classes_with_few_images_are_named(string classes, string? warning)
    {
        var warnings = FolderReportText.FindWarnings(Report(classes), hasPatches: false);
        Assert.Equal(warning is null ? 0 : 1, warnings.Count);
        Assert.All(warnings, one => Assert.Mentions(one, warning!));
    }

    [Fact]
    public void Files_that_hold_one_image_instead_of_two_are_suspicious()
    {
        var warnings = FolderReportText.FindWarnings(Report("train: 30") with { Narrow = 30 }, hasPatches: false);
        Assert.Mentions(Assert.Single(warnings), "30 files", "wider");
    }

    [Fact]
    public void Everything_that_differs_from_the_files_is_said()
    {
        var report = Report("\u732b: 30, \u72d7: 30") with
        {
            Transparent = 4,
            Animated = 3,
            Converted = 2,
            Squeezed = 60,
            Skipped = ["a/1.png is cut off"],
            LeftOut = [new IgnoredFiles(12, "image", "without a partner of the same name", ["A/1.png", "..."])],
        };
        Assert.Collection(
            new FolderReportText(Trial("class_conditional")).Lines("to train on", report),
            line => Assert.Mentions(line, "60 images", "30 in \u732b", "30 in \u72d7"),
            line => Assert.Mentions(line, "60 of 40 x 30"),
            line => Assert.Mentions(line, "squeezed", "32 x 32", "dataset.crop: center"),
            line => Assert.Mentions(line, "2", "grey", "RGB"),
            line => Assert.Mentions(line, "4", "transparent", "white"),
            line => Assert.Mentions(line, "3", "animated"),
            line => Assert.Mentions(line, "dataset.flip: true"),
            line => Assert.Mentions(line, "0 for \u732b", "1 for \u72d7"),
            line => Assert.Mentions(line, "left out", "a/1.png is cut off"),
            line => Assert.Mentions(line, "left out", "12 images", "A/1.png")
        );
    }

    [Fact]
    public void A_single_image_is_described_in_the_singular()
    {
        var report = Report("discs: 1") with { Transparent = 1, Converted = 1 };
        var lines = new FolderReportText(Trial("class_conditional")).Lines("to train on", report);
        Assert.Mentions(string.Join('\n', lines), "1 image ", "1 of them is ", "1 of them has ");
        Assert.Mentions(new FolderReportText(Trial("paired")).Lines("to train on", report).First(), "1 pair ");
    }

    [Theory]
    [InlineData("left", "left half")]
    [InlineData("right", "right half")]
    public void Pairs_say_which_image_is_the_input(string half, string expected)
    {
        var trial = Trial("paired");
        trial.Dataset.InputHalf = half;
        Assert.Contains(
            new FolderReportText(trial).Lines("to train on", Report("train: 30") with { IsSideBySide = true }),
            line => line.Contains(expected, StringComparison.Ordinal)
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
            Model = new ModelSpec { ImageSize = Value.ForNumber(32), Channels = 3 },
        };
}
