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
    public static double? Round(double? value, int digits = ValueDigits.Most) =>
        value switch
        {
            { } number when double.IsFinite(number) && !double.IsInteger(number) => double.Parse(
                number.ToString($"G{digits}")
            ),
            _ => value,
        };
}
