using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Rules for a sweep's state that comes from decisions.jsonl. The file may be damaged or come from a stranger, and the sweep makes paths of its
/// names and takes its numbers for positions.
/// </summary>
internal static class StateRules
{
    private const int MaxYears = 100;

    /// <summary>Returns what is wrong with the specs and parameters of some batches, so that no trial can be resolved. Null if nothing is.</summary>
    public static string? FindSettingsFault(IReadOnlyList<SweepBatch> batches)
    {
        var spec = batches.LastOrDefault(batch => batch.Sweep.Spec is not null)?.Sweep.Spec;
        var parameters = batches.SelectMany(batch => batch.Trials.Select(trial => trial.Parameters));
        var violation = (spec is null ? [] : CheckSpec(spec))
            .Concat(parameters.SelectMany(drawn => SweepSpecRules.CheckDrawn(drawn.Fields)))
            .FirstOrDefault();
        return violation is null ? null : $"it has invalid settings: {violation}";
    }

    /// <summary>Returns what is wrong with a state whose settings are valid. Null if nothing is.</summary>
    public static string? FindFault(CoordinatorState state) =>
        ListFaults(state)
            .Concat(state.Trials.SelectMany(trial => ListFaults(state, trial)))
            .OfType<string>()
            .FirstOrDefault();

    private static IEnumerable<Violation> CheckSpec(SweepSpec stored)
    {
        var spec = ResolvedSpec.Of(stored);
        return spec.Complete.Equals(stored) ? SweepSpecRules.Check(spec) : [new("spec", "lacks some of its fields")];
    }

    private static IEnumerable<string?> ListFaults(CoordinatorState state) =>
        [
            Enum.IsDefined(state.Phase) ? null : $"it has the unknown phase {state.Phase}",
            CheckDuration("run_time", state.RunTime),
            CheckPairs(state),
            .. state.CheckpointsToDelete.Select(dropped => CheckIndex(state, dropped.Trial) ?? CheckName(dropped.Name)),
        ];

    private static IEnumerable<string?> ListFaults(CoordinatorState state, TrialRecord trial) =>
        [
            Enum.IsDefined(trial.Phase) ? null : $"trial {trial.Index} has the unknown phase {trial.Phase}",
            CheckIndex(state, trial.Repeats ?? trial.Index),
            trial.Pair is { } pair ? CheckIndex(state, pair.Winner) ?? CheckIndex(state, pair.Rival) : null,
            CheckDuration("training_time", trial.TrainingTime),
            trial.Former?.Values.DistinctBy(values => values.Values.Count).Count() > 1
                ? $"trial {trial.Index} has former values of different lengths"
                : null,
            trial.Values.DistinctBy(values => values.Step).Count() < trial.Values.Count
                ? $"trial {trial.Index} has two values at one step"
                : null,
            .. trial.Values.Select(values => CheckValues(state.Spec!, values)),
            .. trial
                .Checkpoints.Concat(trial.Report.Proposals)
                .Select(entry => CheckName(entry.Name) ?? CheckHash(entry.StateSha256)),
        ];

    /// <summary>The time of the test doubles with each repeat.</summary>
    private static string? CheckPairs(CoordinatorState state) =>
        state
            .Trials.Where(trial => trial.Pair is not null)
            .GroupBy(trial => trial.Pair!)
            .Any(repeats => repeats.Count() > TrialCount.Repeats || repeats.Key.Winner == repeats.Key.Rival)
            ? $"it tests a trial against itself, or with more than {TrialCount.Repeats} repeats"
            : null;

    private static string? CheckValues(SweepSpec spec, StepValues values) =>
        values.Values.Count == spec.Goal.Count
            ? null
            : $"it has {values.Values.Count} values at step {values.Step}; expected one for each of the sweep's metrics";

    private static string? CheckIndex(CoordinatorState state, int trial) =>
        trial >= 0 && trial < state.Trials.Count
            ? null
            : $"it names trial {trial}, but has {state.Trials.Count} trials";

    /// <summary>The sweep adds to its durations, so a huge one would overflow.</summary>
    private static string? CheckDuration(string field, TimeSpan duration) =>
        duration.TotalDays is >= 0 and <= MaxYears * 365
            ? null
            : $"it has the {field} {duration}; expected 0 to {MaxYears} years";

    private static string? CheckName(string checkpoint) =>
        CheckpointName.TryParse(checkpoint, out _, out _)
            ? null
            : $"it names the checkpoint '{Violation.Shorten(checkpoint)}'; expected a name such as step-000200-e1";

    /// <summary>The hash of a state names the sweep's copy of its checkpoint.</summary>
    private static string? CheckHash(string stateSha256) =>
        stateSha256.All(char.IsAsciiLetterOrDigit)
            ? null
            : $"it has the state_sha256 '{Violation.Shorten(stateSha256)}', which is no hash";
}
