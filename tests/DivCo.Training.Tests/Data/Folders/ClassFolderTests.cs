using System.Text;
using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>The order of classes.</summary>
public sealed class ClassFolderTests
{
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
