using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The settings that a new sweep takes from its source, unless the user sets them. Without them, a winner would train on with other
/// hyperparameters, or be validated on the images that it has trained on.
/// </summary>
[Setting(
    Path,
    "Fields whose values come from the trial that start_from names.",
    RuleFrom = nameof(NamesRule),
    DefaultText = "none"
)]
public static class Inheritance
{
    public const string Path = "inherited";

    private const string Separator = ", ";

    /// <summary>The fields that are inherited besides those that the source has searched, or has inherited itself.</summary>
    public static IReadOnlyList<string> Fields { get; } =
    [.. SplitFields.All, DatasetFields.Flip, SchemeChoice.Path, "shards.data", "shards.negatives"];

    internal static FieldRule NamesRule =>
        new FieldRule.Text(@"^[^\x00-\x1f]{1,4096}$", "left out: start_from sets it");

    /// <summary>Lists the fields that a source can pass on. The length, the checkpoints and the metrics of the new sweep are its own.</summary>
    public static IEnumerable<string> ListOffered(SourceSettings source) =>
        source
            .Sweep.Spec.Parameters.Keys.Union(source.Trial.Parameters.Keys)
            .Union(ListNames(source.Resolved))
            .Union(Fields)
            .Where(path => ParameterPath.Find(path) is not null && !SettingChanges.IsBesideTraining(path));

    /// <summary>Returns the line that shows what a spec has inherited. Null if there is nothing.</summary>
    public static string? Describe(SweepSpec given)
    {
        var values =
            from path in ListNames(given.Trial)
            let value = ParameterPath.Get(given.Trial, path)
            where value is not null
            select $"{path}={SettingChange.Show(value)}";
        return values.Any()
            ? $"inherited from {given.Trial.StartFrom}, unless you set them: {string.Join(", ", values)}"
            : null;
    }

    /// <summary>Returns a spec that has only the inherited arguments of another one. They come from stored files, so they need trust.</summary>
    public static SweepSpec SelectArguments(SweepSpec given)
    {
        var arguments = new TrialSpec();
        foreach (var path in ListNames(given.Trial).Where(ArgumentValue.IsAt))
        {
            ParameterPath.Set(arguments, path, ParameterPath.Get(given.Trial, path));
        }

        return new() { Trial = arguments };
    }

    /// <summary>Lists the source's values for the fields that a spec leaves open. Some may not apply to it.</summary>
    internal static IEnumerable<KeyValuePair<string, object>> List(SweepSpec given, SourceSettings source) =>
        from path in ListOffered(source)
        where TrainingWay.Of(given) == TrainingWay.Of(source.Resolved) && OpenFields.IsOpen(given, path)
        where !HasOtherCommonValue(given, source, path)
        let value = FindValue(source.Resolved, path)
        where value is not null
        select KeyValuePair.Create(path, value);

    /// <summary>Lists the fields that a trial has inherited.</summary>
    public static IEnumerable<string> ListNames(TrialSpec? trial) =>
        (trial?.Inherited ?? "").Split(Separator).Where(path => ParameterPath.Find(path) is not null);

    internal static string FormatNames(IEnumerable<string> paths) =>
        string.Join(Separator, paths.Order(StringComparer.Ordinal));

    /// <summary>Returns the value with which a trial has trained, even if its spec leaves it out. Null if the field means nothing to it.</summary>
    private static object? FindValue(TrialSpec source, string path)
    {
        var field = TrialFields.Get(path);
        return path switch
        {
            _ when ParameterPath.Get(source, path) is { } value => value,
            _ when SplitFields.All.Contains(path) && source.Dataset?.Name != KnownDataset.ImageFolder => null,
            SplitFields.Validation when source.Dataset.HoldOut => null, // hold_out has chosen the share
            SplitFields.Version => SplitFields.FirstVersion,
            SchemeChoice.Path when !SchemeChoice.NeedsWholeBatches(source) => null, // it had no choice to make
            _ => field.HasMeaningIn(source) ? field.Default?.Implied : null,
        };
    }

    /// <summary>Returns true if the user has changed a more general field, such as the rate of all networks. An inherited value would overrule that.</summary>
    private static bool HasOtherCommonValue(SweepSpec given, SourceSettings source, string path)
    {
        if (path.Split('.') is [OptimizerFields.Named, .., var name])
        {
            var common = $"{OptimizerFields.Common}.{name}";
            var own = ParameterPath.Find(common) is null ? null : ParameterPath.Get(given.Trial, common);
            return given.Parameters.ContainsKey(common)
                || (own is not null && !own.Equals(FindValue(source.Resolved, common)));
        }

        return path == "seed" && given.HasSeed && given.Seed != source.Sweep.Spec.Seed;
    }
}
