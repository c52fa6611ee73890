using System.Text;
using System.Text.Json;
using System.Text.RegularExpressions;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;

namespace DivCo.Formats;

/// <summary>Strings in YAML. JSON's strings won't do: other readers refuse its escapes for an emoji.</summary>
public static partial class YamlText
{
    private const string Quoted = """["](?>[^"\\\n]+|\\.)*["]""";

    private static readonly EmitterSettings _oneLine = EmitterSettings.Default.WithBestWidth(int.MaxValue);

    /// <summary>Returns the text without quotes if every reader takes it for the same text. Otherwise quotes it.</summary>
    public static string Format(string text) =>
        PlainText().IsMatch(text) && !HasOtherMeaning(text) ? text : Quote(text);

    /// <summary>Returns the text in double quotes, as one line.</summary>
    public static string Quote(string text)
    {
        var wellFormed = Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(text)); // YAML has no unpaired surrogates
        using var yaml = new StringWriter();
        var emitter = new Emitter(yaml, _oneLine);
        emitter.Emit(new StreamStart());
        emitter.Emit(new DocumentStart());
        emitter.Emit(new Scalar(AnchorName.Empty, TagName.Empty, wellFormed, ScalarStyle.DoubleQuoted, true, true));
        emitter.Emit(new DocumentEnd(isImplicit: true));
        return QuotedText().Match(yaml.ToString()).Value; // without the marks of a document
    }

    /// <summary>Gives each number with an exponent a decimal point. Without it, YAML 1.1 reads 1E-07 as a text.</summary>
    public static string AddPoints(string yaml) =>
        QuotedTextOrExponent().Replace(yaml, found => found.Value == "E" ? ".0E" : found.Value);

    /// <summary>
    /// Returns YAML that divco has written, with each quoted string in the form of JSON, and without <see cref="AddPoints"/>. Hash and compare that,
    /// because YAML can write the same value in several ways, and stored hashes must never change.
    /// </summary>
    public static string Canonicalize(string yaml) =>
        QuotedTextOrAddedPoint().Replace(yaml, found => found.Value == ".0E" ? "E" : ToJson(found.Value));

    private static string ToJson(string quoted)
    {
        try
        {
            var parser = new Parser(new StringReader(quoted));
            parser.Consume<StreamStart>();
            parser.Consume<DocumentStart>();
            return JsonSerializer.Serialize(parser.Consume<Scalar>().Value);
        }
        catch (Exception e) when (e is YamlException or ArgumentException)
        {
            return quoted; // a damaged file equals no other
        }
    }

    /// <summary>Returns true if a reader may take the word for a boolean, a number or null. YAML 1.1, which many tools use, has more such words.</summary>
    private static bool HasOtherMeaning(string word) =>
        word is "true" or "false" or "null" or "yes" or "no" or "on" or "off" or "y" or "n" or "inf" or "nan";

    [GeneratedRegex(@"\A[a-z][a-z0-9_.-]*\z")]
    private static partial Regex PlainText();

    [GeneratedRegex(Quoted)]
    private static partial Regex QuotedText();

    [GeneratedRegex($@"{Quoted}|(?<=(?<![.0-9])[0-9])E")]
    private static partial Regex QuotedTextOrExponent();

    [GeneratedRegex($@"{Quoted}|\.0E")]
    private static partial Regex QuotedTextOrAddedPoint();
}
