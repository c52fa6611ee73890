using System.Text;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>The order of classes, and folders that may not be classes.</summary>
public sealed class ClassFolderTests
{
    [Theory]
    [InlineData("a.png b.png labels.csv", "one class", "labels.csv", "docs/datasets.md")]
    [InlineData("train/a.png train/metadata.csv", "one class", "train/metadata.csv")]
    [InlineData("00000/a.png 00001/b.png dataset.json", "00000", "dataset.json", "docs/datasets.md")]
    [InlineData("00000/a.png 00001/b.png", "00000", "dataset.subfolders")]
    [InlineData("cats/a.png dogs/b.png prices.csv")]
    public void An_unread_table_and_storage_folders_get_a_warning(string files, params string[] named)
    {
        using var tree = new ImageTree();
        Array.ForEach(files.Split(' '), file => tree.Add(file, 0, 4, 4));

        var doubt = FolderReport.Create(tree.Request(DatasetKind.LabelledImages, 4)).Doubt;

        Assert.Equal(named.Length > 0, doubt is not null);
        Assert.All(named, name => Assert.Mentions(doubt!, name));
    }

    /// <summary>Trials are only resumed or reused on data with the same hash. It lists the files in the order of their labels.</summary>
    [Fact]
    public void Numbers_sort_as_numbers_and_their_order_is_part_of_the_hash()
    {
        using var tree = new ImageTree();
        string[] ordered = ["-1", "0.5", "2", "10", "a10", "a2"];
        Array.ForEach(ordered, name => tree.Add($"{name}/x.png", 0, 4, 4));
        var images = (LabelledImages)DatasetCatalog.Open(tree.Request(DatasetKind.LabelledImages, 4));

        Assert.Equal(ordered, images.ClassNames);
        Assert.Equal(Identify(ordered), images.Sha256);
        Assert.NotEqual(Identify(ordered.Order(StringComparer.Ordinal)), images.Sha256);

        string Identify(IEnumerable<string> classes)
        {
            var lines = classes.Select(name =>
                $"{Hash(File.ReadAllBytes(tree.File($"{name}/x.png")))}  {name}/x.png\n"
            );
            return Hash(Encoding.UTF8.GetBytes($"image-folder classes\n{string.Concat(lines)}"));
        }

        static string Hash(byte[] bytes) =>
            Convert.ToHexStringLower(System.Security.Cryptography.SHA256.HashData(bytes));
    }
}
