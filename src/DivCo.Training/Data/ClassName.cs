using System.Globalization;
using System.Text.Json;
using DivCo.Protocol;

namespace DivCo.Training.Data;

/// <summary>The rules for the names of classes and attributes.</summary>
public static class ClassName
{
    private const int MaxLength = 255;

    /// <summary>Room for names in a checkpoint's manifest. An attribute also needs some for its values in the sample pictures.</summary>
    private const int MaxBytes = 900_000;

    /// <summary>The order of classes, which decides their labels: numbers by their values, and then other names in ordinal order.</summary>
    internal static Comparer<string> Order { get; } =
        Comparer<string>.Create(
            (one, other) =>
                (ToNumber(one) ?? double.MaxValue).CompareTo(ToNumber(other) ?? double.MaxValue) is not 0 and var order
                    ? order
                    : string.CompareOrdinal(one, other)
        );

    /// <summary>Returns the value of a name such as 7, -1 or 0.5. Null if the name isn't a number.</summary>
    public static double? ToNumber(string name) =>
        double.TryParse(
            name,
            NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint,
            CultureInfo.InvariantCulture,
            out var number
        ) && double.IsFinite(number)
            ? number
            : null;

    /// <summary>Returns what is wrong with names, as the end of a sentence about their file. Null if they can be used.</summary>
    internal static string? FindFault(IReadOnlyList<string?> names, bool areAttributes)
    {
        if (names.Sum(name => JsonSerializer.Serialize(name).Length + (areAttributes ? 300L : 8)) > MaxBytes)
        {
            return $"has {names.Count} {(areAttributes ? "attributes" : "classes")}, whose names don't fit into a checkpoint; use fewer, or shorter names";
        }

        HashSet<string> seen = [];
        foreach (var name in names.Select(name => name ?? ""))
        {
            if (name.Length is 0 or > MaxLength || name.Any(char.IsControl))
            {
                return Describe(name, $"use 1 to {MaxLength} characters, without control characters");
            }

            if (name.Contains('\uFFFD'))
            {
                return Describe(name, "save the file as UTF-8");
            }

            if (areAttributes && name.AsSpan().ContainsAny(',', '='))
            {
                return Describe(name, "an attribute can't have ',' or '=' in its name");
            }

            if (!seen.Add(name))
            {
                return Describe(name, "use each name once");
            }
        }

        return null;

        static string Describe(string name, string fix) => $"has the name '{Violation.Shorten(name)}'; {fix}";
    }
}
