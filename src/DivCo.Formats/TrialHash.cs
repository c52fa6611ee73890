using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using DivCo.Api.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Formats;

/// <summary>Hash of a trial's settings. Trials with the same hash train to the same weights.</summary>
public static class TrialHash
{
    private static readonly JsonSerializerOptions JsonText = new() { Encoder = JavaScriptEncoder.Default };

    /// <summary>Returns the SHA-256 of <see cref="CanonicalText"/> as 64 lower-case hexadecimal digits.</summary>
    public static string Of(TrialSpec resolved) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(CanonicalText(resolved))));

    /// <summary>
    /// Returns one line <c>path=value</c> for each field that is set, in ordinal order. Numbers are in their shortest exact form, texts in
    /// JSON. Absent fields have no line, so adding a field to the protocol doesn't change the hashes of older trials.
    /// </summary>
    public static string CanonicalText(TrialSpec resolved)
    {
        var text = new StringBuilder("divco.v1.TrialSpec\n");
        foreach (var path in ParameterPath.In(resolved))
        {
            if (ParameterPath.Get(resolved, path) is { } value)
            {
                text.Append(path).Append('=').Append(Canonical(value)).Append('\n');
            }
        }

        return text.ToString();
    }

    private static string Canonical(object value) =>
        value switch
        {
            bool truth => truth ? "true" : "false",
            double number => (number + 0.0).ToString("R", CultureInfo.InvariantCulture), // + 0.0 turns -0 into 0
            string text => JsonSerializer.Serialize(text, JsonText),
            Value { ListValue: { } list } => $"[{string.Join(',', list.Values.Select(Canonical))}]",
            Value { HasBoolValue: true } truth => Canonical(truth.BoolValue),
            Value { HasNullValue: true } or Value { StructValue: not null } => YamlText.Canonicalize(
                ArgumentValue.Format((Value)value)
            ),
            Value any => Canonical(any.HasNumberValue ? any.NumberValue : any.StringValue),
            _ => ((IFormattable)value).ToString(null, CultureInfo.InvariantCulture),
        };
}
