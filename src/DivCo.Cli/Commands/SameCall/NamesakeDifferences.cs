using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>The column of <c>divco list</c> that tells the sweeps of one name and owner apart.</summary>
internal static class NamesakeDifferences
{
    private const int MaxLetters = 32;

    /// <summary>Returns a text for each sweep that has a namesake, by its id. Each is compared with the oldest one.</summary>
    /// <param name="all">Sweeps that were listed with their calls.</param>
    public static Dictionary<string, string> Describe(IEnumerable<Sweep> all)
    {
        Dictionary<string, string> texts = [];
        var groups = all.Where(sweep => sweep.Spec?.Trial is not null)
            .OrderBy(sweep => sweep.Status.SubmittedAt)
            .GroupBy(sweep => (sweep.Spec.Name, sweep.Status.SubmittedBy));
        foreach (var group in groups.Where(group => group.Count() > 1))
        {
            RecordedSweep? oldest = null;
            foreach (var listed in group)
            {
                var sweep = new RecordedSweep(listed, ParseCall(listed));
                texts[sweep.Id] = oldest is null ? "(oldest)" : Describe(sweep, oldest);
                oldest ??= sweep;
            }
        }

        return texts;
    }

    private static SweepCall ParseCall(Sweep sweep)
    {
        try
        {
            return sweep.HasCall ? SweepCall.Parse(sweep.Call.Span) : SweepCall.None;
        }
        catch (InvalidDataException)
        {
            return SweepCall.None; // that of a later version
        }
    }

    /// <summary>Returns a text such as "code, steps=8". The values are those of the first sweep.</summary>
    private static string Describe(RecordedSweep sweep, RecordedSweep other)
    {
        var settings = SettingChanges.List(other.Sweep.Spec, sweep.Sweep.Spec, isPlace: _ => false);
        var call = sweep.Call with { Step = settings.Count > 0 ? sweep.Call.Step?.WithoutComputed() : sweep.Call.Step };
        List<string> parts = [.. ListEdits(call, other.Call), .. settings.Select(change => change.FormatNew())];
        if (parts.Count > 0)
        {
            var text = string.Join(", ", parts);
            return text.Length <= MaxLetters ? text : text[..(MaxLetters - 1)] + "…";
        }

        return call.Settings == "" || other.Call.Settings == "" ? "unknown" : "nothing";
    }

    private static IEnumerable<string> ListEdits(SweepCall call, SweepCall other)
    {
        var inputs = call.ListChangedInputs(other).Where(input => input.Use != InputUse.Place);
        var observed = other.Step is { } before ? call.Step?.ListDifferences(before) : null;
        var kinds = (observed ?? []).Select(one => one.Kind).ToList();
        var causes = inputs
            .Select(input => input.Name.EndsWith(DatasetFields.Path, StringComparison.Ordinal) ? "data" : "code")
            .Concat(kinds.Select(NameCause).OfType<string>());
        return kinds.Count > 0 ? causes.DefaultIfEmpty("code").Distinct().Order() : causes.Distinct().Order();
    }

    /// <summary>Null for the initial weights and the proof, which change with both the code and the data.</summary>
    private static string? NameCause(ObservationKind kind) =>
        kind switch
        {
            ObservationKind.Rows or ObservationKind.DataFile => "data",
            ObservationKind.State or ObservationKind.Proof => null,
            ObservationKind.Source
            or ObservationKind.Variable
            or ObservationKind.Library
            or ObservationKind.File
            or ObservationKind.Cache
            or ObservationKind.Environment => "code",
        };
}
