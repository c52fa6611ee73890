using DivCo.Children;
using DivCo.Engine.Pictures;

namespace DivCo.Loops;

/// <summary>Draws the images that a loop's validation has returned as one picture.</summary>
internal static class ValidationPictures
{
    private const int MostGrids = 8;
    private const int MostSide = 2048;

    /// <summary>Returns the grids side by side as PNG, each below its name and its range. Null if there are none.</summary>
    /// <exception cref="InvalidDataException">The grids are impossible.</exception>
    public static byte[]? EncodePng(IReadOnlyList<ValidationPicture> grids) =>
        grids.Count switch
        {
            0 => null,
            > MostGrids => throw new InvalidDataException($"it has {grids.Count} pictures"),
            _ => PictureSheet.EncodePng(grids.Select(grid => (Decode(grid), Describe(grid)))),
        };

    private static string[] Describe(ValidationPicture grid) =>
        [ChildFinding.Clean(grid.Name), $"{grid.Low:g3} to {grid.High:g3}"];

    private static SheetPicture Decode(ValidationPicture grid)
    {
        var isPossible = grid is { Channels: 1 or 3, Height: > 0 and <= MostSide, Width: > 0 and <= MostSide };
        var levels = new byte[isPossible ? grid.Channels * grid.Height * grid.Width : 0];
        return isPossible && Convert.TryFromBase64String(grid.Levels, levels, out var length) && length == levels.Length
            ? new(grid.Width, grid.Height, grid.Channels, levels)
            : throw new InvalidDataException("a picture has an impossible size");
    }
}
