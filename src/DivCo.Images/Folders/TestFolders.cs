using DivCo.Sweeps.Settings;

namespace DivCo.Images.Folders;

/// <summary>The folders of a data set's test images. They are for the final result, so a sweep only uses them if a pattern names them.</summary>
internal static class TestFolders
{
    public const string Name = "test";

    private static readonly string[] _names = [Name, $"{Name}A", $"{Name}B"];

    /// <summary>Returns true if a file is in a test folder. Below the training images, a folder with such a name is a class.</summary>
    /// <param name="file">Its path, relative to the data set's folder.</param>
    public static bool Contain(string file) =>
        file.Split('/')[..^1]
            .TakeWhile(folder => !UsualFolders.IsOfTraining(folder))
            .Any(folder => _names.Contains(folder, StringComparer.OrdinalIgnoreCase));

    /// <summary>Returns true if a pattern has the name of a test folder, and not only a wildcard that matches it.</summary>
    public static bool AreNamedBy(FilePattern pattern) =>
        pattern.Text.Split('/')[..^1].Any(folder => folder.StartsWith(Name, StringComparison.OrdinalIgnoreCase));
}
