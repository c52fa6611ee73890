using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The condition under which a trial uses a field. The field is never set in other trials.</summary>
/// <param name="Text">Completes the sentence "is only used ...".</param>
/// <param name="Holds">
/// Returns true for a trial that uses the field. The trial may still lack fields and groups. Compare numbers only with 0, because
/// <see cref="SweepSpace"/> treats all positive values alike.
/// </param>
/// <param name="Error">Error message for trials that don't use the field: the reason, and what to do.</param>
public sealed record FieldCondition(string Text, Func<TrialSpec, bool> Holds, string Error);
