using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>A field in which a sweep differs from an earlier one. A value is null if its sweep lacks the field.</summary>
/// <param name="KeepsTrials">True if the earlier trials can continue despite the change, as with more steps.</param>
public sealed record SettingChange(string Field, object? Before, object? Now, bool KeepsTrials)
{
    /// <summary>The field as its user writes it: an argument only has its prefix if a setting has the same name.</summary>
    private string Name =>
        Field.Split('.', 3) is [var section, ArgumentValue.Group, var name] && !PythonStepFields.HasMeaning(name)
            ? $"{section}.{name}"
            : Field;

    public override string ToString() => $"{Name} ({Show(Now)} instead of {Show(Before)})";

    /// <summary>Returns the change as <c>--set</c> would make it, such as <c>steps=8</c>.</summary>
    public string FormatNew() =>
        $"{(Name.StartsWith("trial.", StringComparison.Ordinal) ? Name["trial.".Length..] : Name)}={Show(Now)}";

    /// <summary>Returns the value of a field as a message shows it.</summary>
    public static string Show(object? value) =>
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
