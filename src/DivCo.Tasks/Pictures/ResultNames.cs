namespace DivCo.Tasks.Pictures;

/// <summary>The names of the files in which <c>divco generate</c> shows many images together.</summary>
public static class ResultNames
{
    /// <summary>Name of the overview picture, without its extension.</summary>
    public const string Grid = "grid";

    public const string Animation = "walk.webp";
}
