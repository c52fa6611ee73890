using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Completes trials with the defaults of <see cref="TrialFields"/>. Some defaults depend on other fields, and some trials don't use all
/// fields. If a default depends on a searched field, each trial gets its own default, and the trial in the sweep's spec leaves the field out.
/// </summary>
public static class TrialDefaults
{
    /// <summary>Sets the defaults that all trials of a sweep share, and removes fields whose value means the same as leaving them out.</summary>
    public static void Apply(SweepSpec spec)
    {
        var space = new FieldValues(spec);
        var corners = space.Corners;
        var open = TrialFields.All.Where(field => !space.IsSet(field.Path) && !field.IsReplacedIn(corners[0])).ToList();
        foreach (var field in open)
        {
            if (corners.Select(trial => ParameterPath.Get(trial, field.Path)).Distinct().ToList() is [{ } value])
            {
                ParameterPath.Set(spec.Trial, field.Path, value);
            }
        }

        foreach (var field in open)
        {
            if (field.Default?.OfSweep?.Invoke(spec) is { } value)
            {
                ParameterPath.Set(spec.Trial, field.Path, value);
            }
        }

        foreach (
            var field in ParameterPath
                .In(spec.Trial)
                .Select(TrialFields.Get)
                .Where(field => !field.IsReplacedIn(corners[0]))
                .Where(field => IsImplied(field, ParameterPath.Get(spec.Trial, field.Path)))
        )
        {
            ParameterPath.Set(spec.Trial, field.Path, null);
        }
    }

    /// <summary>Returns a trial with its own defaults, and without the fields that it doesn't use.</summary>
    /// <param name="given">The sweep's trial with the drawn parameters.</param>
    public static TrialSpec Complete(TrialSpec given)
    {
        // Fields depend on each other in no declared order. Each pass settles at least one more of them, unless they form a cycle.
        var trial = given.Clone();
        var fields = ParameterPath.In(given).Select(TrialFields.Get).ToList();
        for (var pass = 0; pass <= fields.Count; pass++)
        {
            var isSettled = true;
            foreach (var field in fields)
            {
                var value = FindValue(field, given, trial);
                if (!Equals(value, ParameterPath.Get(trial, field.Path)))
                {
                    ParameterPath.Set(trial, field.Path, value);
                    isSettled = false;
                }
            }

            if (isSettled)
            {
                trial.Model ??= new(); // task tensors uses none of its fields
                return trial;
            }
        }

        throw new InvalidOperationException($"the defaults and conditions of settings form a cycle in {given}");
    }

    /// <summary>Reports fields that are set, but that no trial of the search uses.</summary>
    public static IEnumerable<Violation> FindUnused(SweepSpec spec, FieldValues space) =>
        from field in TrialFields.In(spec)
        where space.IsSet(field.Path) && !space.Corners.Any(field.HasMeaningIn)
        let error = field.IsReplacedIn(space.Corners[0])
            ? PythonStepFields.DescribeUnused(field.Path)
            : field.When!.Error
        select new Violation(space.FieldOf(field.Path), error);

    private static object? FindValue(SpecField field, TrialSpec given, TrialSpec trial)
    {
        if (!field.HasMeaningIn(trial))
        {
            return null;
        }

        var value = ParameterPath.Get(given, field.Path) ?? field.Default?.OfTrial?.Invoke(trial);
        return IsImplied(field, value) ? null : value;
    }

    private static bool IsImplied(SpecField field, object? value) => value?.Equals(field.Default?.Implied) == true;
}
