using DivCo.Engine.Diagnosis;

namespace DivCo.Children;

/// <summary>A <see cref="Fault"/> as a child describes it. Its texts may have any length.</summary>
public sealed record ChildFinding(string Target, IReadOnlyList<string> Terms, FaultOrigin? Origin)
{
    private const int MaxLetters = 240,
        MaxPlaces = 3,
        MaxTerms = 20;

    /// <summary>Returns a child's text as one short line.</summary>
    public static string Clean(string text)
    {
        var line = string.Concat(text.Take(MaxLetters)).ReplaceLineEndings(" ");
        return text.Length > MaxLetters ? $"{line}..." : line;
    }

    /// <summary>Like <see cref="Clean"/>, with room for several sentences.</summary>
    public static string CleanWarning(string text) => ChildException.Shorten(text).ReplaceLineEndings(" ");

    /// <param name="shard">The shard that has it. Null if there is only one.</param>
    public Fault ToFault(int? shard) =>
        new(
            shard is null ? Clean(Target) : $"{Clean(Target)} in shard {shard}",
            [.. Terms.Take(MaxTerms).Select(Clean)],
            Origin is null
                ? null
                : new(
                    Origin.Kind,
                    Clean(Origin.Event),
                    Origin.IsBackward,
                    [.. Origin.Places.Take(MaxPlaces).Select(Clean)]
                )
        );
}
