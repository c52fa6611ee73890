using DivCo.Api.V1;
using DivCo.Formats;
using Values = System.Collections.Generic.IReadOnlyDictionary<string, object>;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The values of the fields that a spec leaves open, as far as they depend on other sweeps. A stored sweep keeps its own. A new one inherits some from
/// its source, and gets the defaults that earlier sweeps lack. They count as given, so <see cref="ResolvedSpec"/> comes afterwards.
/// </summary>
public static class OpenFields
{
    /// <summary>Returns false if a spec gets no values, so that nobody has to look for its sweep or its source.</summary>
    /// <param name="given">A spec without its defaults. It needn't be valid.</param>
    public static bool ApplyTo(SweepSpec given) =>
        given.Trial is { HasStartFrom: true } || SplitFields.ApplyTo(given) || SchemeChoice.ApplyTo(given);

    /// <summary>Returns the values for a new sweep, by their paths below <c>trial</c>.</summary>
    /// <param name="given">A spec without its defaults. It needn't be valid.</param>
    /// <param name="source">Null without <c>start_from</c>.</param>
    /// <param name="check">Returns the fields that have errors, if the spec gets some values. Null to check only the spec.</param>
    public static Values ChooseForNew(
        SweepSpec given,
        SourceSettings? source,
        Func<Values, IEnumerable<string>>? check = null
    )
    {
        var values = SelectFitting(given, source is null ? [] : Inheritance.List(given, source), check);
        if (
            values.ContainsKey(SchemeChoice.Path)
            && SchemeChoice.Refuse(ResolvedSpec.Of(With(given, values)).Complete).Any()
        )
        {
            values.Remove(SchemeChoice.Path);
        }

        if (values.Count > 0)
        {
            values[Inheritance.Path] = Inheritance.FormatNames(values.Keys);
        }

        return SelectFitting(given, values.Concat(ListNewDefaults(With(given, values))), check);
    }

    /// <summary>Returns the values for a spec that continues a stored sweep.</summary>
    /// <param name="wasGiven">Returns true for a field that the user has set when the sweep began. Leaving it out is a change.</param>
    /// <inheritdoc cref="ChooseForNew" path="/param"/>
    public static Values ChooseForStored(
        SweepSpec given,
        SweepSpec stored,
        Predicate<string> wasGiven,
        Func<Values, IEnumerable<string>>? check = null
    )
    {
        var hasLostShare = wasGiven(SplitFields.Validation) && IsOpen(given, SplitFields.Validation);
        var kept =
            from path in ListChosen(stored.Trial)
            let value = ParameterPath.Get(stored.Trial, path)
            where value is not null && IsOpen(given, path) && !IsChanged(path)
            select KeyValuePair.Create(path, value);
        var renewed = ListNewDefaults(given).Where(field => IsChanged(field.Key));
        return SelectFitting(given, kept.Concat(renewed), check);

        bool IsChanged(string path) => wasGiven(path) || (path == SplitFields.HoldOut && hasLostShare);
    }

    /// <summary>Returns a copy of a spec with the values of <see cref="ChooseForNew"/>.</summary>
    public static SweepSpec FillNew(SweepSpec given, SourceSettings? source) =>
        With(given, ChooseForNew(given, source));

    /// <summary>Returns a copy of a spec with the values of <see cref="ChooseForStored"/>, if nobody knows what the user had set.</summary>
    public static SweepSpec FillStored(SweepSpec given, SweepSpec stored) =>
        With(given, ChooseForStored(given, stored, wasGiven: _ => false));

    /// <summary>Returns a copy of a spec with these values in its trial.</summary>
    public static SweepSpec With(SweepSpec given, Values values)
    {
        var spec = given.Clone();
        foreach (var (path, value) in values)
        {
            ParameterPath.Set(spec.Trial ??= new(), path, value);
        }

        return spec;
    }

    /// <summary>Returns a copy of a spec whose trial lacks these fields.</summary>
    public static SweepSpec Without(SweepSpec given, IEnumerable<string> paths)
    {
        var spec = given.Clone();
        foreach (var path in paths)
        {
            ParameterPath.Set(spec.Trial ??= new(), path, null);
        }

        return spec;
    }

    internal static bool IsOpen(SweepSpec given, string path) =>
        !new FieldValues(given).IsSet(path) && !(path == SplitFields.HoldOut && SplitFields.ExcludeHoldOut(given));

    /// <summary>Lists the defaults that only a new sweep gets, because a stored one has trained without them.</summary>
    private static IEnumerable<KeyValuePair<string, object>> ListNewDefaults(SweepSpec given)
    {
        Dictionary<string, object> defaults = [];
        if (SplitFields.ApplyTo(given))
        {
            defaults[SplitFields.HoldOut] = true;
            defaults[SplitFields.Version] = SplitFields.LatestVersion;
        }

        if (SchemeChoice.ApplyTo(given))
        {
            defaults[SchemeChoice.Path] = SchemeChoice.WholeBatches;
        }

        return defaults.Where(field => IsOpen(given, field.Key));
    }

    /// <summary>Lists the fields for which divco may have given a stored sweep another value than the default.</summary>
    private static IEnumerable<string> ListChosen(TrialSpec stored)
    {
        // The releases without a version of the split have mirrored images by themselves, and suggested a share.
        string[] earlier = stored.Dataset is { Name: KnownDataset.ImageFolder, HasSplitVersion: false }
            ? [DatasetFields.Flip, SplitFields.Validation]
            : [];
        return Inheritance
            .ListNames(stored)
            .Union([Inheritance.Path, SplitFields.HoldOut, SplitFields.Version, SchemeChoice.Path, .. earlier]);
    }

    /// <summary>Leaves out the values that don't apply, such as <c>tau</c> without the contrastive loss.</summary>
    private static Dictionary<string, object> SelectFitting(
        SweepSpec given,
        IEnumerable<KeyValuePair<string, object>> candidates,
        Func<Values, IEnumerable<string>>? check
    )
    {
        check ??= some => SweepSpecRules.Check(ResolvedSpec.Of(With(given, some))).Select(error => error.Field);
        var values = candidates.ToDictionary();
        while (values.Count > 0)
        {
            var errors = check(values).ToHashSet();
            var fitting = values.Where(field => !errors.Contains($"trial.{field.Key}")).ToDictionary();
            if (fitting.Count == values.Count)
            {
                break;
            }

            values = fitting;
        }

        return values;
    }
}
