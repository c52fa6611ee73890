using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Settings;

/// <summary>A field in which a sweep differs from an earlier one. A value is null if its sweep lacks the field.</summary>
/// <param name="KeepsTrials">True if the earlier trials can continue despite the change, as with more steps.</param>
public sealed record SettingChange(string Field, object? Before, object? Now, bool KeepsTrials)
{
    public override string ToString() => $"{Field} ({Show(Now)} instead of {Show(Before)})";

    /// <summary>Returns the change as <c>--set</c> would make it, such as <c>steps=8</c>.</summary>
    public string FormatNew() =>
        $"{(Field.StartsWith("trial.", StringComparison.Ordinal) ? Field["trial.".Length..] : Field)}={Show(Now)}";

    private static string Show(object? value) =>
        value switch
        {
            null => "null",
            bool truth => truth ? "true" : "false",
            Value argument => ArgumentValue.Show(argument),
            ParameterSpec { HasDistribution: true } range => $"{range.Distribution} from {range.Min} to {range.Max}",
            ParameterSpec list => $"[{CountText.List([.. list.Values.Select(Show)])}]",
            _ => HiddenCharacters.Reveal($"{value}"),
        };
}
