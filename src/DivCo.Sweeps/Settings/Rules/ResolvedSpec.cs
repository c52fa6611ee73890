using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// A spec together with its defaults. Resolve a spec where it enters the program or where you change it, and pass the result on.
/// It needn't be valid; <see cref="SweepSpecRules"/> checks it. Change neither of its two messages.
/// </summary>
/// <remarks>
/// The defaults of networks and optimizers come from DivCo's released code. Several of the losses' defaults don't; <c>examples/paper</c> has
/// the published settings. The defaults of steps and checkpoints are meant for a first try, not for a final model.
/// </remarks>
public sealed class ResolvedSpec
{
    private ResolvedSpec(SweepSpec given, SweepSpec complete)
    {
        Given = given;
        Complete = complete;
    }

    /// <summary>The spec without the defaults. A command submits this one.</summary>
    public SweepSpec Given { get; }

    /// <summary>
    /// The spec with the defaults. A sweep stores this one, so that later releases can't change its settings. Three kinds of trial fields stay
    /// absent: searched fields, fields whose default depends on a searched field, and unused fields.
    /// </summary>
    public SweepSpec Complete { get; }

    /// <summary>Adds the defaults. A spec that already has them doesn't change.</summary>
    public static ResolvedSpec Of(SweepSpec given)
    {
        var complete = given.Clone();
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
        return new(given, complete);
    }

    /// <summary>Returns a copy whose trials start from this checkpoint. The defaults stay as they are.</summary>
    public ResolvedSpec WithOrigin(string origin)
    {
        return new(AddOrigin(Given), AddOrigin(Complete));

        SweepSpec AddOrigin(SweepSpec spec) => new(spec) { Trial = new(spec.Trial ?? new()) { Origin = origin } };
    }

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
