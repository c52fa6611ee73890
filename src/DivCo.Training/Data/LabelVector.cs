using System.Globalization;
using DivCo.Protocol;

namespace DivCo.Training.Data;

/// <summary>
/// Vectors of attributes as text, such as <c>Male,Smiling,age=0.3</c>. An attribute without a value is 1, and one that is left out is 0.
/// </summary>
public static class LabelVector
{
    private const string Zero = "none";

    /// <param name="names">Names of the attributes, in the order of the vector.</param>
    public static string Format(IReadOnlyList<string> names, float[] vector) =>
        string.Join(
            ',',
            names
                .Zip(vector, (name, value) => value switch
                    {
                        0 => null,
                        1 => name,
                        _ => $"{name}={value}",
                    })
                .OfType<string>()
                .DefaultIfEmpty(Zero)
        );

    /// <param name="names">Names of the attributes, in the order of the vector.</param>
    /// <exception cref="FormatException">An attribute is unknown, or its value isn't a number.</exception>
    public static float[] Parse(IReadOnlyList<string> names, string text)
    {
        var known = names.ToList();
        var vector = new float[names.Count];
        foreach (var part in text == Zero && !known.Contains(Zero) ? [] : text.Split(','))
        {
            var words = part.Split('=', 2, StringSplitOptions.TrimEntries);
            var position = known.IndexOf(words[0]);
            if (position < 0)
            {
                throw new FormatException(
                    $"'{words[0]}' is no attribute of the model, which has {CountText.List(known, most: 50)}{NearestKey.Suggest(words[0], known)}"
                );
            }

            vector[position] = ParseValue(words.ElementAtOrDefault(1) ?? "1")
                ?? throw new FormatException($"'{words[1]}' is not a number");
        }

        return vector;
    }

    /// <summary>Reads a finite number, which may have a decimal comma, or true or false. Null for any other text.</summary>
    internal static float? ParseValue(string text)
    {
        if (float.TryParse(text.Replace(',', '.'), NumberStyles.Float, CultureInfo.InvariantCulture, out var number))
        {
            return float.IsFinite(number) ? number + 0f : null; // adding 0 turns -0 into 0
        }

        return bool.TryParse(text, out var truth) ? Convert.ToSingle(truth) : null;
    }
}
