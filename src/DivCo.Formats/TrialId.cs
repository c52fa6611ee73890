using System.Diagnostics.CodeAnalysis;
using System.Globalization;

namespace DivCo.Formats;

/// <summary>Id of a trial, written <c>&lt;sweep&gt;/&lt;index&gt;</c>. The index starts at 0.</summary>
public readonly record struct TrialId(string Sweep, int Index)
{
    /// <exception cref="FormatException">The text isn't <c>&lt;sweep&gt;/&lt;index&gt;</c>.</exception>
    public static TrialId Parse(string text) =>
        TryParse(text, out var id)
            ? id
            : throw new FormatException($"'{text}' isn't a trial id; write <sweep>/<index>, such as fashion-demo/0");

    /// <summary>Parses an id. Accepts only the output of <see cref="ToString"/>, so that each id has one spelling.</summary>
    public static bool TryParse([NotNullWhen(true)] string? text, out TrialId id)
    {
        id = default;
        var slash = text?.IndexOf('/') ?? -1;
        if (
            slash < 0
            || !SweepId.IsValid(text![..slash])
            || !int.TryParse(text.AsSpan(slash + 1), NumberStyles.None, CultureInfo.InvariantCulture, out var index)
            || index >= SweepLimits.MaxTrials
        )
        {
            return false;
        }

        id = new TrialId(text[..slash], index);
        return id.ToString() == text;
    }

    public override string ToString() => $"{Sweep}/{Index}";
}
