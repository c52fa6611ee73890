using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf;

namespace DivCo.Cluster.Trials;

/// <summary>Format of a checkpoint's <c>trial.json</c>: the complete trial spec as protobuf JSON, with the field names of a sweep file.</summary>
internal static class TrialFile
{
    private static readonly JsonFormatter _formatter = new(
        JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true).WithIndentation()
    );

    public static string Write(TrialSpec trial) => _formatter.Format(trial) + "\n";

    /// <summary>Reads the fields that this version knows. Also returns an error that names another field, or null if there is none.</summary>
    /// <exception cref="InvalidDataException">The text isn't a trial.</exception>
    public static (TrialSpec Trial, string? Unknown) ReadKnown(string text)
    {
        var trial = Read(text, new JsonParser(JsonParser.Settings.Default.WithIgnoreUnknownFields(true)));
        try
        {
            return (Read(text), null);
        }
        catch (InvalidDataException e)
        {
            return (trial, Violation.Shorten(e.InnerException!.Message));
        }
    }

    /// <exception cref="InvalidDataException">The text isn't a trial, or is from a newer release. The message names the error.</exception>
    public static TrialSpec Read(string text) => Read(text, JsonParser.Default);

    private static TrialSpec Read(string text, JsonParser parser)
    {
        try
        {
            return UntrustedJson.Parse(() => parser.Parse<TrialSpec>(text));
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException($"is not a trial in JSON: {e.Message}", e);
        }
    }
}
