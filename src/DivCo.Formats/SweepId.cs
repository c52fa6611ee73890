using System.Security.Cryptography;
using System.Text.RegularExpressions;

namespace DivCo.Formats;

/// <summary>
/// Ids of sweeps: 1 to 63 lower-case letters, digits and hyphens, so that they also serve as folder names and DNS labels.
/// </summary>
public static partial class SweepId
{
    public const string Allowed = "1 to 63 of a-z, 0-9 and -";

    public const int MaxLength = 63;

    /// <summary>Maximum length of a name. It leaves room for a hyphen and 6 random characters in the id.</summary>
    public const int MaxNameLength = 56;

    /// <summary>The longest start of an id that leaves room for a hyphen and a number.</summary>
    public const int MaxStemLength = MaxLength - 5;

    /// <summary>Returns an id for an earlier state of a sweep, such as <c>photos-before-1</c>.</summary>
    public static string CreateForSnapshot(string id, int number)
    {
        var ending = $"-before-{number}";
        return id[..Math.Min(id.Length, MaxLength - ending.Length)] + ending;
    }

    public static bool IsOfSnapshot(string id) => SnapshotEnding().IsMatch(id);

    public static bool IsSnapshotOf(string snapshot, string id) =>
        IsOfSnapshot(snapshot) && snapshot == CreateForSnapshot(id, int.Parse(snapshot.Split('-')[^1]));

    public static bool IsValid(string? id) => id is not null && Pattern().IsMatch(id);

    /// <summary>Converts a text into a valid name for a sweep. Null if no letters or digits are left.</summary>
    public static string? NameFrom(string text)
    {
        var letters = text.ToLowerInvariant().Select(letter => char.IsAsciiLetterOrDigit(letter) ? letter : '-');
        var name = string.Concat(letters).Trim('-');
        return name.Length == 0 ? null : name[..Math.Min(name.Length, MaxNameLength)];
    }

    /// <summary>Creates an id: the name, a hyphen and 6 random characters.</summary>
    public static string Create(string name) =>
        $"{name}-{RandomNumberGenerator.GetString("abcdefghijklmnopqrstuvwxyz0123456789", 6)}";

    [GeneratedRegex(@"\A[a-z0-9-]{1,63}\z")]
    private static partial Regex Pattern();

    [GeneratedRegex(@"-before-[0-9]{1,5}\z")]
    private static partial Regex SnapshotEnding();
}
