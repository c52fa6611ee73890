namespace DivCo.Formats;

/// <summary>An error in a spec.</summary>
/// <param name="Field">Path below the spec, such as <c>trial.tau</c> or <c>parameters.tau.values[2]</c>.</param>
/// <param name="Description">The error, the allowed values and the fix, on one line.</param>
public sealed record Violation(string Field, string Description)
{
    /// <summary>Converts a message that may start with a field of the trial.</summary>
    /// <param name="otherwise">The field of a message that names none.</param>
    public static Violation Parse(string message, string otherwise) =>
        message.Split(": ", 2) is [var field, var rest] && field.StartsWith("trial.", StringComparison.Ordinal)
            ? new(field, rest)
            : new(otherwise, message);

    /// <summary>Shortens a user's text, and names its hidden characters, so that a message stays on one readable line.</summary>
    public static string Shorten(string text) =>
        HiddenCharacters.Reveal(text.Length <= 80 ? text : text[..77] + "...").Replace('\n', '?').Replace('\t', '?');

    public override string ToString() => $"{Field}: {Description}";
}
