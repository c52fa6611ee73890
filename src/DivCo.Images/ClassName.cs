using System.Globalization;

namespace DivCo.Images;

/// <summary>The rules for the names of classes.</summary>
public static class ClassName
{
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
}
