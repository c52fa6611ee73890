using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Settings;

/// <summary>
/// Adds the defaults to specs. The result is stored when a sweep is submitted, so later releases can't change the sweep's settings.
/// </summary>
public static class SweepDefaults
{
    /// <summary>
    /// Returns a copy in which missing fields have their defaults. Three kinds of trial fields stay absent: searched fields, fields whose default
    /// depends on a searched field, and unused fields. A spec that already has its defaults doesn't change.
    /// </summary>
    /// <remarks>
    /// The defaults of networks and optimizers come from DivCo's released code. Several of the losses' defaults don't; <c>examples/paper</c> has
    /// the published settings. The defaults of steps and checkpoints are meant for a first try, not for a final model.
    /// </remarks>
    public static SweepSpec Apply(SweepSpec spec)
    {
        var complete = spec.Clone();
        complete.Trial ??= new TrialSpec();
        CompleteGoal(complete);
        foreach (var field in SweepFields.Own.Where(field => SweepFields.Paths.Get(complete, field.Path) is null))
        {
            var own = field.Default;
            if ((own?.OfSweep?.Invoke(complete) ?? own?.OfTrial?.Invoke(complete.Trial)) is { } value)
            {
                SweepFields.Paths.Set(complete, field.Path, value);
            }
        }

        TrialDefaults.Apply(complete);
        return complete;
    }

    /// <summary>
    /// Returns the complete spec of a drawn trial: the sweep's trial with the drawn parameters and the defaults that depend on
    /// them. Unused fields are removed.
    /// </summary>
    /// <param name="spec">Output of <see cref="Apply"/>.</param>
    /// <param name="drawn">Drawn parameters by path.</param>
    public static TrialSpec Resolve(SweepSpec spec, IEnumerable<KeyValuePair<string, Value>> drawn) =>
        TrialDefaults.Complete(ParameterPath.With(spec.Trial, drawn));

    /// <summary>Returns the complete spec of the trial with the fewest steps that the search can draw.</summary>
    /// <param name="spec">Output of <see cref="Apply"/>.</param>
    public static TrialSpec ResolveShortest(SweepSpec spec) =>
        new FieldValues(spec).Corners.MinBy(trial => trial.Steps)!;

    private static void CompleteGoal(SweepSpec spec)
    {
        if (spec.Goal.Count == 0)
        {
            spec.Goal.Add(new Metric { Name = TrainingWay.Of(spec).DefaultGoal });
        }

        foreach (var metric in spec.Goal)
        {
            if (SweepFields.FindDirection(spec, metric) is { } direction)
            {
                metric.Direction = direction;
            }
        }
    }
}
