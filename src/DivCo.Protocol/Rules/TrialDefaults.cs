using DivCo.Protocol.V1;

namespace DivCo.Protocol.Rules;

/// <summary>
/// Completes trials with the defaults of <see cref="TrialFields"/>. Some defaults depend on other fields, and some trials don't use all
/// fields. If a default depends on a searched field, each trial gets its own default, and the trial in the sweep's spec leaves the field out.
/// </summary>
internal static class TrialDefaults
{
    /// <summary>All fields, in the order in which their defaults are set: fields that others depend on come first.</summary>
    private static readonly IReadOnlyList<SpecField> _fields =
    [
        .. TrialFields.All.OrderBy(field => field.Decides ? 0 : 1),
    ];

    private static readonly IReadOnlyList<SpecField> _deciding = [.. _fields.Where(field => field.Decides)];

    /// <summary>
    /// Returns a complete trial for each combination of searched values that other fields depend on, such as task and
    /// objective. Rules check these trials.
    /// </summary>
    public static IReadOnlyList<TrialSpec> Representatives(SweepSpec spec)
    {
        var space = new FieldValues(spec);
        IEnumerable<TrialSpec> representatives = [spec.Trial];
        foreach (var path in _deciding.Select(field => field.Path).Where(spec.Parameters.ContainsKey))
        {
            var values = space.Extremes(path).ToList();
            representatives =
                values.Count == 0
                    ? representatives
                    : representatives.SelectMany(representative =>
                        values.Select(value => ParameterPath.With(representative, [new(path, value)]))
                    );
        }

        return [.. representatives.Select(representative => Complete(representative, _fields))];
    }

    /// <summary>Sets the defaults that all trials of a sweep share, and removes fields whose value means the same as leaving them out.</summary>
    public static void Apply(SweepSpec spec)
    {
        var representatives = Representatives(spec);
        var open = _fields.Where(field => !new FieldValues(spec).IsSet(field.Path)).ToList();
        foreach (var field in open.Where(field => field.Default?.OfTrial is not null))
        {
            if (Values(representatives, field) is [{ } value])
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

        RemoveImplied(spec.Trial);
    }

    /// <summary>Completes a drawn trial with its own defaults, and removes the fields that it doesn't use.</summary>
    /// <param name="spec">Output of <see cref="SweepDefaults.Apply"/>.</param>
    /// <param name="drawn">The sweep's trial with the drawn parameters.</param>
    public static TrialSpec Resolve(SweepSpec spec, TrialSpec drawn)
    {
        var complete = drawn.Clone();
        if (_deciding.Any(field => spec.Parameters.ContainsKey(field.Path)))
        {
            // Fields that are the same in all trials got their values when the sweep was submitted. Keep those values.
            var representatives = Representatives(spec);
            var open = _fields.Where(field => Values(representatives, field).Count > 1).ToList();
            complete = Complete(drawn, open);
            foreach (var field in open.Where(field => !field.HasMeaningIn(complete)))
            {
                ParameterPath.Clear(complete, field.Path);
            }
        }

        RemoveImplied(complete);
        return complete;
    }

    /// <summary>Returns the sweep with a default for every field that any of its trials has, so that rules can check them.</summary>
    public static SweepSpec WithAllDefaults(SweepSpec spec, IReadOnlyList<TrialSpec> representatives)
    {
        var widest = spec.Clone();
        var space = new FieldValues(spec);
        foreach (var field in _fields.Where(field => field.Default?.OfTrial is not null && !space.IsSet(field.Path)))
        {
            if (Values(representatives, field).OfType<object>().ToList() is [var value])
            {
                ParameterPath.Set(widest.Trial, field.Path, value);
            }
        }

        return widest;
    }

    /// <summary>Reports fields that are set, but that no trial of the search uses.</summary>
    public static IEnumerable<Violation> FindUnused(SweepSpec spec, IReadOnlyList<TrialSpec> representatives) =>
        from field in TrialFields.All
        where
            field.When is not null && new FieldValues(spec).IsSet(field.Path) && !representatives.Any(field.When.Holds)
        select new Violation(new FieldValues(spec).FieldOf(field.Path), field.When!.Error);

    private static List<object?> Values(IReadOnlyList<TrialSpec> representatives, SpecField field) =>
        [
            .. representatives
                .Select(representative =>
                    field.HasMeaningIn(representative) ? ParameterPath.Get(representative, field.Path) : null
                )
                .Distinct(),
        ];

    private static TrialSpec Complete(TrialSpec trial, IReadOnlyList<SpecField> fields)
    {
        var complete = trial.Clone();
        foreach (var field in fields.Where(field => field.Default?.OfTrial is not null))
        {
            if (
                ParameterPath.Get(complete, field.Path) is null
                && field.HasMeaningIn(complete)
                && field.Default!.OfTrial!(complete) is { } value
            )
            {
                ParameterPath.Set(complete, field.Path, value);
            }
        }

        return complete;
    }

    private static void RemoveImplied(TrialSpec trial)
    {
        foreach (var field in _fields.Where(field => field.Default?.Implied is not null))
        {
            if (Equals(ParameterPath.Get(trial, field.Path), field.Default!.Implied))
            {
                ParameterPath.Clear(trial, field.Path);
            }
        }
    }
}
