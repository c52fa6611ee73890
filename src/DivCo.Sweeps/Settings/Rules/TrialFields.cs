using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>Fields of a trial. The code that uses a field declares it, with <see cref="SettingAttribute"/>.</summary>
public static class TrialFields
{
    /// <summary>All fields of a trial, in the order of the documentation.</summary>
    public static IReadOnlyList<SpecField> All { get; } = CompareWithProtocol(Declarations.FindSettings());

    /// <summary>The fields that a user may set or search: all but <see cref="SpecNotes"/>.</summary>
    public static IReadOnlyList<SpecField> OfUsers { get; } = [.. All.Where(field => !SpecNotes.Contain(field.Path))];

    private static readonly Dictionary<string, SpecField> _byPath = All.ToDictionary(field => field.Path);

    /// <summary>Returns the field with this path below <c>trial</c>.</summary>
    public static SpecField Get(string path) =>
        _byPath.GetValueOrDefault(path) ?? _byPath[ParameterPath.Declared(path)] with { Path = path };

    /// <summary>Returns <see cref="All"/> with the names that a sweep has chosen.</summary>
    internal static IEnumerable<SpecField> In(SweepSpec spec) =>
        ParameterPath.In(spec).Select(Get).OrderBy(field => field.Path.Contains('.'));

    private static IReadOnlyList<SpecField> CompareWithProtocol(IReadOnlyList<SpecField> declared)
    {
        var different = declared.Select(field => field.Path).ToHashSet();
        different.SymmetricExceptWith(ParameterPath.All);
        return different.Count == 0
            ? declared
            : throw new InvalidOperationException(
                $"trial.proto and the declared settings differ in {string.Join(", ", different)}; run tests/generate"
            );
    }
}

/// <summary>Settings that only the cluster uses. They are declared here, because the rules can't see the cluster's code.</summary>
[Setting(
    "checkpoint.keep_last",
    "Newest checkpoints to keep.",
    Type = typeof(int),
    Min = 1,
    Max = 1000,
    Default = CheckpointSteps.UsualKeepLast
)]
[Setting(
    "checkpoint.keep_best",
    "Number of best checkpoints by the sweep's metric to keep besides the newest.",
    Type = typeof(int),
    Min = 0,
    Max = 1000,
    Default = 1
)]
internal static class ClusterSettings;
