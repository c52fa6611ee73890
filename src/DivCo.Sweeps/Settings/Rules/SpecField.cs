using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// A field of the spec: its allowed values, its default, its purpose, and the trials that use it. Validation, defaults, help texts, the JSON Schema
/// and the page of all fields use this information.
/// </summary>
/// <param name="Path">Path below <c>trial</c> for the fields of a trial, below <c>spec</c> for all others.</param>
/// <param name="Help">One sentence on the field's purpose.</param>
public sealed record SpecField(string Path, FieldRule Rule, string Help)
{
    /// <summary>Value that replaces a missing field. Null if there is none.</summary>
    public FieldDefault? Default { get; init; }

    /// <summary>Decides which trials use the field. Null if all of them do.</summary>
    public FieldCondition? When { get; init; }

    /// <summary>Type of a trial's field in trial.proto: string, bool, int, ulong, double or Value. Null for other fields.</summary>
    public Type? Type { get; init; }

    /// <summary>Names of the field in other tools. Hints in error messages and imports recognise these names.</summary>
    public IReadOnlyList<string> OtherNames { get; init; } = [];

    internal bool HasMeaningIn(TrialSpec trial) => !IsReplacedIn(trial) && (When is null || When.Holds(trial));

    /// <summary>Returns true if the field is replaced by the trial's own step. The field then has no default.</summary>
    internal bool IsReplacedIn(TrialSpec trial) => TrainingWay.Of(trial).Replaces(Path);
}
