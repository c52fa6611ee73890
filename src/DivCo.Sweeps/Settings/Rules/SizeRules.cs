using System.Text;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The limits on the size of a new sweep's spec, from a file or over gRPC. Stored sweeps aren't held to them.</summary>
public static class SizeRules
{
    public static IEnumerable<Violation> Check(SweepSpec spec)
    {
        if (spec.Note.Length > SweepLimits.MaxNoteLength)
        {
            yield return new(
                "metadata.note",
                $"has {spec.Note.Length} characters; shorten it to at most {SweepLimits.MaxNoteLength}"
            );
        }
        else if (
            spec.Tags.Count > SweepLimits.MaxTags
            || spec.Tags.Any(tag => tag.Length is 0 or > SweepLimits.MaxTagLength)
        )
        {
            yield return new(
                "metadata.tags",
                $"must be at most {SweepLimits.MaxTags} strings of 1 to {SweepLimits.MaxTagLength} characters, such as [photos, first-try]"
            );
        }
        else if (Encoding.UTF8.GetByteCount(SweepDocument.Write(spec)) is > SweepLimits.MaxSpecBytes and var bytes)
        {
            yield return new(
                "spec",
                $"takes {bytes} bytes as YAML, but at most {SweepLimits.MaxSpecBytes} are allowed; put large values into files, and pass their paths"
            );
        }
    }
}
