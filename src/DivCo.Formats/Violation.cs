namespace DivCo.Formats;

/// <summary>An error in a spec.</summary>
/// <param name="Field">Path below the spec, such as <c>trial.tau</c> or <c>parameters.tau.values[2]</c>.</param>
/// <param name="Description">The error, the allowed values and the fix, on one line.</param>
public sealed record Violation(string Field, string Description)
{
    /// <summary>Shortens a user's text, and names its hidden characters, so that a message stays on one readable line.</summary>
    public static string Shorten(string text) =>
        HiddenCharacters.Reveal(text.Length <= 80 ? text : text[..77] + "...").Replace('\n', '?').Replace('\t', '?');

    public override string ToString() => $"{Field}: {Description}";
}
