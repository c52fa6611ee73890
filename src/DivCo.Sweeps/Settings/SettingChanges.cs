using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Pure functions that compare the settings of two sweeps, apart from the places and the content of their files.</summary>
public static class SettingChanges
{
    /// <summary>The groups of a trial's fields that leave the weights of each step as they are.</summary>
    private static readonly string[] _besideTraining =
    [
        "steps",
        EpochFields.Path,
        EpochFields.LoaderGroup,
        "checkpoint",
        "evaluation",
        "metrics",
        "report_every",
    ];

    /// <summary>The groups of a sweep's fields that make it another search.</summary>
    private static readonly string[] _ofSearch = ["seed", "method", "early_terminate"];

    /// <summary>Lists the differences of two complete specs. Those that <see cref="WithResourcesOf"/> removes don't count.</summary>
    /// <param name="isPlace">Returns true for a path of <paramref name="now"/> whose name doesn't matter, because its content is compared.</param>
    public static List<SettingChange> List(SweepSpec before, SweepSpec now, Func<string, bool> isPlace)
    {
        var old = RemoveHashes(before);
        var next = RemoveHashes(WithResourcesOf(now, before));
        RemovePlaces(old, next, isPlace);

        // One setting can bring many others with their defaults, so those that both sweeps have come first.
        return
        [
            .. from change in CompareSearches(old, next).Concat(CompareTrials(old, next))
            where !Equals(change.Before, change.Now)
            orderby change.Before is null || change.Now is null
            select change,
        ];
    }

    /// <summary>Returns a copy of a spec with the fields of another one that change no result: its resources, name, tags and note.</summary>
    public static SweepSpec WithResourcesOf(SweepSpec spec, SweepSpec other)
    {
        var copy = new SweepSpec(spec)
        {
            Name = other.Name,
            Resources = other.Resources?.Clone(),
            Note = other.Note,
        };
        copy.Tags.Clear();
        copy.Tags.Add(other.Tags);
        if (!other.HasNote)
        {
            copy.ClearNote();
        }

        return copy;
    }

    /// <summary>Returns a copy of a spec that names its uploads only by their files.</summary>
    public static SweepSpec RemoveHashes(SweepSpec spec)
    {
        var copy = UploadFields.ReplaceValues(spec, value => Path.GetFileName(UploadName.Split(value).Name));
        DatasetFields.Replace(copy, (_, path) => Path.TrimEndingDirectorySeparator(UploadName.Split(path).Name));
        return copy;
    }

    /// <summary>Lists the absolute paths in the fixed arguments of a Python step, at any depth. The values are those of the spec, not copies.</summary>
    public static IEnumerable<(string Name, Value Path)> ListPathArguments(SweepSpec spec) =>
        from argument in spec.Trial?.Arguments ?? []
        orderby argument.Key
        from leaf in ArgumentValue.ListLeaves(argument.Key, argument.Value)
        where Path.IsPathRooted(leaf.Value.StringValue)
        select leaf;

    /// <summary>Returns true for a field of a trial that leaves the weights of each step as they are.</summary>
    internal static bool IsBesideTraining(string path) => _besideTraining.Contains(path.Split('.')[0]);

    /// <summary>Gives the old spec the paths of the next one, where only the place may have changed.</summary>
    private static void RemovePlaces(SweepSpec old, SweepSpec next, Func<string, bool> isPlace)
    {
        if (old.Trial.Dataset is { HasPath: true } images && next.Trial.Dataset is { HasPath: true } moved)
        {
            images.Path = isPlace(moved.Path) ? moved.Path : images.Path;
        }

        var moves =
            from before in ListPathArguments(old)
            join now in ListPathArguments(next) on before.Name equals now.Name
            let place = now.Path.StringValue
            where isPlace(place) || Path.GetFileName(place) == Path.GetFileName(before.Path.StringValue)
            select (before.Path, place);
        foreach (var (path, place) in moves)
        {
            path.StringValue = place;
        }
    }

    private static IEnumerable<SettingChange> CompareSearches(SweepSpec old, SweepSpec next)
    {
        foreach (var path in old.Parameters.Keys.Union(next.Parameters.Keys).Order(StringComparer.Ordinal))
        {
            var before = old.Parameters.GetValueOrDefault(path);
            var now = next.Parameters.GetValueOrDefault(path);
            var keepsTrials = before is null ? FixedValues.IsWithin(old, path, now!) : Includes(now, before);
            yield return new($"parameters.{path}", before, now, keepsTrials);
        }

        foreach (var path in SweepFields.Own.Select(field => field.Path))
        {
            var keepsTrials = !_ofSearch.Contains(path.Split('.')[0]);
            yield return new(path, SweepFields.Paths.Get(old, path), SweepFields.Paths.Get(next, path), keepsTrials);
        }

        yield return new(SweepGoal.Field, SweepGoal.Format(old), SweepGoal.Format(next), KeepsTrials: true);
    }

    private static IEnumerable<SettingChange> CompareTrials(SweepSpec old, SweepSpec next) =>
        from path in ParameterPath.In(old.Trial, next.Trial)
        where !old.Parameters.ContainsKey(path) && !next.Parameters.ContainsKey(path)
        let before = ParameterPath.Get(old.Trial, path)
        let now = ParameterPath.Get(next.Trial, path)
        select new SettingChange($"trial.{path}", before, now, KeepsWeights(path, before, now));

    private static bool KeepsWeights(string path, object? before, object? now) =>
        (path, before, now) switch
        {
            // A class may move to another file, and the sizes 8 and [8, 8] are the same.
            (PythonStepFields.Path, string one, string other) => one.Split(':')[^1] == other.Split(':')[^1],
            ("model.image_size" or "dataset.load_size", Value one, Value other) => ImageSize.Of(one)
                == ImageSize.Of(other),

            // With another schedule, a trial keeps the steps before the decay.
            _ => IsBesideTraining(path) || OptimizerFields.IsOfDecay(path),
        };

    private static bool Includes(ParameterSpec? wide, ParameterSpec narrow) =>
        wide is not null
        && narrow.Values.All(wide.Values.Contains)
        && (wide.Distribution, wide.Step) == (narrow.Distribution, narrow.Step)
        && wide.Min <= narrow.Min
        && wide.Max >= narrow.Max;
}
