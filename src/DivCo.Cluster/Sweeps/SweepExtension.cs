using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Changes to an existing sweep: a higher number of trials, other parameter values, further parameters or other limits.
/// Refuses changes that would make new trials incomparable with existing ones. Pure functions.
/// </summary>
internal static class SweepExtension
{
    /// <summary>Compares a new spec with the sweep's current one, and returns the changes that aren't allowed.</summary>
    /// <param name="spec">A complete spec.</param>
    public static IEnumerable<Violation> Check(CoordinatorState state, SweepSpec spec)
    {
        var old = state.Spec!;
        if (!old.Goal.SequenceEqual(spec.Goal))
        {
            yield return new(
                SweepGoal.Field,
                "differs from the sweep's current one, so old and new trials couldn't be compared; submit a new sweep"
            );
        }

        if (!Equals(ReadPatience(old), ReadPatience(spec)))
        {
            yield return new(
                "early_terminate.patience",
                "would end new trials by another rule than the existing ones; keep it, min_delta and min_steps as they are, or submit a new sweep"
            );
        }

        // A default that depends on a new parameter leaves the spec. CheckExistingTrials finds out whether that changes a trial.
        var isWider = spec.Parameters.Keys.Except(old.Parameters.Keys).Any();
        foreach (
            var path in ParameterPath
                .In(old.Trial, spec.Trial)
                .Where(path => !old.Parameters.ContainsKey(path) && !spec.Parameters.ContainsKey(path))
                .Where(path => !EpochFields.IsComputed(spec, path))
                .Where(path => !isWider || ParameterPath.Get(spec.Trial, path) is not null)
        )
        {
            if (!Equals(ParameterPath.Get(old.Trial, path), ParameterPath.Get(spec.Trial, path)))
            {
                yield return new(
                    $"trial.{path}",
                    $"is {ParameterPath.Get(spec.Trial, path) ?? "absent"}, but {ParameterPath.Get(old.Trial, path) ?? "absent"} in the existing trials, so new ones couldn't be compared; "
                        + "keep the old value, or submit a new sweep"
                );
            }
        }

        foreach (var path in old.Parameters.Keys.Except(spec.Parameters.Keys).Order(StringComparer.Ordinal))
        {
            yield return new(
                $"parameters.{path}",
                "is searched by this sweep and can't be removed; to use the same value in all new trials, set values: [VALUE]"
            );
        }

        if (spec.Limits.MaxTrials < TrialSearch.CountSearched(state))
        {
            yield return new(
                "limits.max_trials",
                $"{spec.Limits.MaxTrials} is less than the {TrialSearch.CountSearched(state)} trials that the sweep already has"
            );
        }
    }

    /// <summary>Returns the sweep after a request whose spec is complete and valid, or the reason for refusing it.</summary>
    public static (CoordinatorState? State, string? Refusal) Extend(CoordinatorState state, ExtendRequest request)
    {
        int? priority = request.HasPriority ? request.Priority : null;
        var (next, refusal) = Extend(
            state,
            request.Spec,
            request.MoreTrials,
            request.Limits,
            priority,
            request.Confirm
        );
        if (next is null)
        {
            return (null, refusal);
        }

        next = request.Resume ? SweepControl.Resume(next, index: null) : next;
        return (next with { Inexact = request.Inexact || next.Inexact }, null);
    }

    /// <summary>Returns the sweep with its new spec, or the reason for refusing it.</summary>
    /// <param name="spec">A complete and valid spec. Null to keep the current one.</param>
    /// <param name="limits">The limits to change. Null to keep all limits.</param>
    /// <param name="priority">New value of resources.priority. Null to keep the current one.</param>
    /// <param name="confirms">True to set <c>confirm</c>.</param>
    public static (CoordinatorState? State, string? Refusal) Extend(
        CoordinatorState state,
        SweepSpec? spec,
        int moreTrials,
        Limits? limits = null,
        int? priority = null,
        bool confirms = false
    )
    {
        var next = (spec ?? state.Spec!).Clone();
        if (confirms && next.Equals(state.Spec) && next.Confirm && moreTrials == 0)
        {
            return (
                null,
                "confirm: the sweep already tests its winner, and another try would only give luck another chance; "
                    + "divco get shows the verdict, and divco resume finishes the trials that it needs"
            );
        }

        if (confirms)
        {
            next.Confirm = true;
        }

        next.Limits.MergeFrom(limits ?? new Limits());
        if (priority is { } given)
        {
            next.Resources.Priority = given;
        }

        var widened = state.With(
            from trial in state.Trials
            let parameters = FixedValues.AddTo(trial.Parameters, state.Spec!, next)
            where !ReferenceEquals(parameters, trial.Parameters)
            select trial with
            {
                Parameters = parameters,
            }
        );
        next.Limits.MaxTrials += moreTrials + CountOutside(widened, next);
        var addsTrials = moreTrials > 0 || limits?.MaxTrials > state.Spec!.Limits.MaxTrials;
        var refusal = SweepControl.FindResumeRefusal(state with { Spec = next }, null)
            ?? Join(SweepSpecRules.Check(ResolvedSpec.Of(next)).Concat(Check(state, next)))
            ?? CheckFailureLimit(state, next)
            ?? (addsTrials ? CheckSearchEnd(state, next) ?? CheckExhausted(widened, next) : null)
            ?? CheckExistingTrials(widened, next);
        if (refusal is not null)
        {
            return (null, refusal);
        }

        var reopened = SweepControl.Reopen(widened with { Spec = next }, "extended");
        return (Confirmation.CountRetest(state, reopened), null);
    }

    /// <summary>
    /// Counts the existing trials whose settings are no longer in the grid. The caller raises limits.max_trials by
    /// this number, so that the sweep still covers the whole grid. 0 if the sweep was limited to a part of the grid.
    /// </summary>
    private static int CountOutside(CoordinatorState state, SweepSpec grid)
    {
        if (grid.Method != SearchMethods.Grid || grid.Limits.MaxTrials != GridSize.Compute(grid))
        {
            return 0;
        }

        var space = SweepSpace.Create(grid);
        return state.Trials.Count(trial => trial.Repeats is null && space.Locate(trial.Parameters.Fields) is null);
    }

    private static EarlyTerminate? ReadPatience(SweepSpec spec) =>
        spec.EarlyTerminate is { HasPatience: true } rule ? new(rule) { Type = "", Eta = 0 } : null;

    private static string? CheckExhausted(CoordinatorState state, SweepSpec spec) =>
        TriedCombinations.Find(state with { Spec = spec }).AreExhausted
            ? "every combination of the searched values has been trained, and the same settings give the same weights; add values in the sweep file, or add seed to the searched parameters"
            : null;

    private static string? Join(IEnumerable<Violation> violations) =>
        violations.ToList() is { Count: > 0 } found ? string.Join("; ", found) : null;

    private static string? CheckSearchEnd(CoordinatorState state, SweepSpec spec) =>
        SearchEnd.Explain(state with { Spec = spec }) is { } end
            ? $"{end}, so no new trial would start; change that limit in the sweep's file, and run divco extend SWEEP FILE"
            : null;

    private static string? CheckFailureLimit(CoordinatorState state, SweepSpec spec) =>
        SweepPlan.HasTooManyFailures(state, spec)
            ? $"{CountText.Format(SweepPlan.CountFailures(state), "trial")} failed, more than limits.max_failed ({spec.Limits.MaxFailed}), so the sweep would stop immediately; resume the sweep first to retry them, or raise limits.max_failed"
            : null;

    /// <summary>Refuses a spec that would change the settings of an existing trial.</summary>
    private static string? CheckExistingTrials(CoordinatorState state, SweepSpec spec) =>
        (
            from trial in state.Trials
            let changed = SweepPlan.Resolve(spec, trial with { Resolved = null })
            where TrialHash.Of(changed) != TrialHash.Of(SweepPlan.Resolve(state.Spec!, trial))
            select $"trial {trial.Index} would get different settings with this spec; keep the trial's old values in the lists under parameters"
        ).FirstOrDefault();
}
