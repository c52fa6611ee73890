namespace DivCo.Submit.Spec;

/// <summary>The place of a value. In a sweep file, lines and columns are counted from 1. Other values have 0 for both.</summary>
internal readonly record struct Place(int Line, int Column, PlaceKind Kind = PlaceKind.File)
{
    public static Place Argument => new(0, 0, PlaceKind.Argument);

    public static Place Suggestion => new(0, 0, PlaceKind.Suggestion);
}

internal enum PlaceKind
{
    File,

    /// <summary>The command line. Its paths are relative to the current folder.</summary>
    Argument,

    /// <summary>divco chose the value, as <c>divco init</c> would.</summary>
    Suggestion,
}
