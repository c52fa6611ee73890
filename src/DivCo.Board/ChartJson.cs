using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;

namespace DivCo.Board;

/// <summary>The data of charts as JSON.</summary>
internal static class ChartJson
{
    /// <summary>Writes NaN and infinity as strings, which <c>Number</c> in JavaScript reads.</summary>
    public static JsonSerializerOptions Options { get; } =
        new(JsonSerializerOptions.Web) { NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals };

    public static IResult Send(HttpContext call, object data) =>
        Compressed.Send(call, "application/json", body =>
            JsonSerializer.SerializeAsync(body, data, Options, call.RequestAborted)
        );

    /// <summary>Rounds a fraction to the digits that a page may show.</summary>
    public static double? Round(double? value, int digits = ValueDigits.Most)
    {
        if (value is not { } number || !double.IsFinite(number) || double.IsInteger(number))
        {
            return value;
        }

        // The page rounds again. If this made a tie, 0.49574995 would end as 0.4958.
        var text = number.ToString($"E{digits - 1}");
        return text.Split('E')[0].TrimEnd('0').EndsWith('5') ? number : double.Parse(text);
    }
}
