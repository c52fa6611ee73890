using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Adds the defaults that depend on a trial's drawn parameters.</summary>
public static class SweepDefaults
{
    /// <summary>
    /// Returns the complete spec of a drawn trial: the sweep's trial with the drawn parameters and the defaults that depend on
    /// them. Unused fields are removed.
    /// </summary>
    /// <param name="spec">A complete spec.</param>
    /// <param name="drawn">Drawn parameters by path.</param>
    public static TrialSpec Resolve(SweepSpec spec, IEnumerable<KeyValuePair<string, Value>> drawn) =>
        TrialDefaults.Complete(ParameterPath.With(spec.Trial, drawn));

    /// <summary>Returns the complete spec of the trial with the fewest steps that the search can draw.</summary>
    /// <param name="spec">A complete spec.</param>
    public static TrialSpec ResolveShortest(SweepSpec spec) =>
        new FieldValues(spec).Corners.MinBy(trial => trial.Steps)!;
}
