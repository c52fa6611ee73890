namespace DivCo.Cli.Tests;

internal static class Photos
{
    /// <summary>Writes a folder with two classes of 40 tiny images each, and returns its path.</summary>
    public static string Write(string folder)
    {
        for (var i = 0; i < 80; i++)
        {
            var images = Directory.CreateDirectory(Path.Combine(folder, i % 2 == 0 ? "cats" : "dogs")).FullName;
            var pixels = Enumerable.Repeat(i / 80f, 3 * 8 * 8).ToArray();
            File.WriteAllBytes(Path.Combine(images, $"{i}.png"), ImagePng.Encode(pixels, 3, 8));
        }

        return folder;
    }
}
