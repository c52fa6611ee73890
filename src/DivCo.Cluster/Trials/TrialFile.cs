using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf;

namespace DivCo.Cluster.Trials;

/// <summary>Format of a checkpoint's <c>trial.json</c>: the complete trial spec as protobuf JSON, with the field names of a sweep file.</summary>
internal static class TrialFile
{
    private static readonly JsonFormatter _formatter = new(
        JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true).WithIndentation()
    );

    public static string Write(TrialSpec trial) => _formatter.Format(trial) + "\n";

    /// <exception cref="InvalidDataException">The text isn't a trial, or is from a newer release. The message names the error.</exception>
    public static TrialSpec Read(string text)
    {
        try
        {
            return UntrustedJson.Parse(() => JsonParser.Default.Parse<TrialSpec>(text));
        }
        catch (InvalidDataException e)
        {
            throw new InvalidDataException($"is not a trial in JSON: {e.Message}", e);
        }
    }
}
