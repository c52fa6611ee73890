using System.Text;
using System.Text.Json;
using System.Text.RegularExpressions;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;

namespace DivCo.Formats;

/// <summary>Strings in YAML. JSON's strings won't do: other readers refuse its escapes for an emoji.</summary>
public static partial class YamlText
{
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

    /// <summary>
    /// Returns YAML that divco has written, with each quoted string in the form of JSON. Hash and compare that, because YAML can escape
    /// the same text in several ways, and stored hashes must never change.
    /// </summary>
    public static string Canonicalize(string yaml) => QuotedText().Replace(yaml, quoted => ToJson(quoted.Value));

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

    [GeneratedRegex("""["](?>[^"\\\n]+|\\.)*["]""")]
    private static partial Regex QuotedText();
}
