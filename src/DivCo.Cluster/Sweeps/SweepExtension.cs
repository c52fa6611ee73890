using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.Search;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Changes to an existing sweep: a higher number of trials, other parameter values or limits, and single trials
/// that a user adds. Refuses changes that would make new trials incomparable with existing ones. Pure functions.
/// </summary>
internal static class SweepExtension
{
    /// <summary>Compares a new spec with the sweep's current one, and returns the changes that aren't allowed.</summary>
    /// <param name="spec">A complete spec.</param>
    public static IEnumerable<Violation> Check(CoordinatorState state, SweepSpec spec)
    {
        var old = state.Spec!;
        if (!SweepGoal.MetricsOf(old).SequenceEqual(SweepGoal.MetricsOf(spec)))
        {
            yield return new(
                SweepGoal.Field,
                "differs from the sweep's current one, so old and new trials couldn't be compared; submit a new sweep"
            );
        }

        if (Population.IsUsed(old) != Population.IsUsed(spec))
        {
            yield return new(
                "method",
                $"can't change from {old.Method} to {spec.Method}, because a population trains together from its first step; submit a new sweep"
            );
        }

        foreach (
            var path in ParameterPath
                .In(old.Trial, spec.Trial)
                .Where(path => !old.Parameters.ContainsKey(path) && !spec.Parameters.ContainsKey(path))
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

        foreach (
            var path in old
                .Parameters.Keys.Union(spec.Parameters.Keys)
                .Where(path => old.Parameters.ContainsKey(path) != spec.Parameters.ContainsKey(path))
                .Order(StringComparer.Ordinal)
        )
        {
            yield return new(
                $"parameters.{path}",
                old.Parameters.ContainsKey(path)
                    ? "is searched by this sweep and can't be removed; to use the same value in all new trials, set values: [VALUE]"
                    : "isn't searched by this sweep; submit a new sweep to search it"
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

    /// <summary>Returns the sweep with its new spec, or the reason for refusing it.</summary>
    /// <param name="spec">A complete and valid spec. Null to keep the current one.</param>
    /// <param name="limits">The limits to change. Null to keep all limits.</param>
    /// <param name="priority">New value of resources.priority. Null to keep the current one.</param>
    /// <param name="confirms">True to add <c>confirm</c> with its defaults.</param>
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
        if (confirms && next.Confirm is { } present)
        {
            return (
                null,
                $"confirm: the sweep already trains its best settings with {present.Seeds} seeds; for more, raise confirm.seeds in its file, and run divco extend SWEEP FILE"
            );
        }

        if (confirms)
        {
            next.Confirm = new() { Top = SweepDefaults.ConfirmedSettings, Seeds = SweepDefaults.ConfirmingSeeds };
        }

        next.Limits.MergeFrom(limits ?? new Limits());
        if (priority is { } given)
        {
            next.Resources.Priority = given;
        }

        next.Limits.MaxTrials += moreTrials + CountOutside(state, next);
        var refusal = SweepControl.FindResumeRefusal(state with { Spec = next }, null)
            ?? Join(SweepSpecRules.Check(next).Concat(Check(state, next)))
            ?? CheckTrialLimit(state, next, 0)
            ?? CheckFailureLimit(state, next)
            ?? (moreTrials > 0 ? CheckSearchEnd(state, next) ?? CheckExhausted(state, next) : null)
            ?? CheckExistingTrials(state, next);
        return refusal is null ? (SweepControl.Reopen(state with { Spec = next }, "extended"), null) : (null, refusal);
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
        return state.Trials.Count(trial =>
            trial is { IsAddedByUser: false, Repeats: null } && space.Locate(trial.Parameters.Fields) is null
        );
    }

    private static string? CheckExhausted(CoordinatorState state, SweepSpec spec) =>
        TriedCombinations.Find(state with { Spec = spec })?.AreExhausted == true
            ? "every combination of the searched values has been trained, and the same settings give the same weights; add values in the sweep file, or add seed to the searched parameters"
            : null;

    private static string? Join(IEnumerable<Violation> violations) =>
        violations.ToList() is { Count: > 0 } found ? string.Join("; ", found) : null;

    private static string? CheckTrialLimit(CoordinatorState state, SweepSpec spec, int more) =>
        spec.Limits.MaxTrials + state.Trials.Count(trial => trial.IsAddedByUser) + state.RequestedTrials.Count + more
            is var all
        && all > SweepLimits.MaxTrials
            ? $"the sweep would have {all} trials, but at most {SweepLimits.MaxTrials} are allowed; ask for fewer"
            : null;

    private static string? CheckSearchEnd(CoordinatorState state, SweepSpec spec) =>
        SearchEnd.Explain(state with { Spec = spec }) is { } end
            ? $"{end}, so no new trial would start; change that limit in the sweep's file, and run divco extend SWEEP FILE"
            : null;

    private static string? CheckFailureLimit(CoordinatorState state, SweepSpec spec) =>
        SweepPlan.HasTooManyFailures(state, spec)
            ? $"{CountText.Format(SweepPlan.CountFailures(state), "trial")} failed, more than limits.max_failed ({spec.Limits.MaxFailed}), so the sweep would stop immediately; resume the sweep first to retry them, or raise limits.max_failed"
            : null;

    /// <summary>Returns why a request for trials that start at step 0 is incomplete. Null if it isn't.</summary>
    private static string? FindMissingValue(CoordinatorState state, AddTrialsRequest request)
    {
        if (request.HasSteps)
        {
            return "--steps needs --from: a trial that starts at step 0 must have the sweep's number of steps, so that it can be compared with the others";
        }

        return request.Parameters.Count == 0 && state.Spec!.Parameters.Count > 0
            ? $"give at least one value, such as {state.Spec.Parameters.Keys.Order(StringComparer.Ordinal).First()}=...; to let the search choose all values, run divco extend"
            : null;
    }

    /// <summary>Refuses a spec that would change the settings of an existing trial.</summary>
    private static string? CheckExistingTrials(CoordinatorState state, SweepSpec spec) =>
        (
            from trial in state.Trials
            let changed = SweepPlan.Resolve(spec, trial with { Resolved = null })
            where TrialHash.Of(changed) != TrialHash.Of(SweepPlan.Resolve(state.Spec!, trial))
            select $"trial {trial.Index} would get different settings with this spec; keep the trial's old values in the lists under parameters"
        ).FirstOrDefault();

    /// <summary>Finds errors in the parameter values that a user chose for a new trial.</summary>
    /// <param name="given">Values of searched parameters, by path. The search chooses the other parameters.</param>
    public static IEnumerable<Violation> Check(CoordinatorState state, Struct given)
    {
        var searched = state.Spec!.Parameters.Keys;
        return given
            .Fields.Keys.Except(searched)
            .Select(path => new Violation(
                path,
                $"isn't searched by this sweep, so a trial with another value couldn't be compared; searched parameters: {string.Join(", ", searched.Order(StringComparer.Ordinal).DefaultIfEmpty("none"))}; "
                    + "a trial that continues another one with --from may change any field"
            ))
            .Concat(SweepSpecRules.Check(Narrow(state.Spec, given.Fields)));
    }

    /// <summary>Returns a spec whose searched parameters have only the given values. Ignores values of other parameters.</summary>
    public static SweepSpec Narrow(SweepSpec spec, IEnumerable<KeyValuePair<string, Value>> given)
    {
        var narrow = spec.Clone();
        foreach (var (path, value) in given.Where(one => spec.Parameters.ContainsKey(one.Key)))
        {
            narrow.Parameters[path] = new ParameterSpec { Values = { value } };
        }

        return narrow;
    }

    /// <summary>
    /// Adds trials with the requested values, even if the sweep then has more trials
    /// than limits.max_trials. They start before the trials that the search chooses.
    /// </summary>
    public static (CoordinatorState? State, string? Refusal) AddTrials(CoordinatorState state, AddTrialsRequest request)
    {
        var given = new Struct { Fields = { request.Parameters } };
        var seeds = Math.Max(1, request.Seeds);
        if (request.HasSteps)
        {
            given.Fields["steps"] = Value.ForNumber(request.Steps);
        }

        var (origin, missing) = request.HasFrom
            ? FindOrigin(state, request, given)
            : (null, FindMissingValue(state, request));
        var refusal = SweepControl.FindResumeRefusal(state, null)
            ?? missing
            ?? Join(origin is null ? Check(state, given) : Check(state, given, origin))
            ?? CheckTrialLimit(state, state.Spec!, seeds)
            ?? CheckFailureLimit(state, state.Spec!);
        if (refusal is not null)
        {
            return (null, refusal);
        }

        var seed = state.Spec!.Seed + (ulong)(state.Trials.Count + state.RequestedTrials.Count);
        List<RequestedTrial> wanted = [.. state.RequestedTrials, new(given, origin)];
        for (var number = 1; number < seeds; number++)
        {
            var other = given.Clone();
            other.Fields["seed"] = TrialSearch.DeriveSeed($"seed={seed}\nrestart={number}\n");
            wanted.Add(new(other, origin));
        }

        return (SweepControl.Reopen(state with { RequestedTrials = wanted }, "a user added a trial"), null);
    }

    /// <summary>Returns the checkpoint that a new trial will start from, or the reason for refusing it.</summary>
    private static (TrialOrigin? Origin, string? Refusal) FindOrigin(
        CoordinatorState state,
        AddTrialsRequest request,
        Struct given
    )
    {
        if (request.From < 0 || request.From >= state.Trials.Count)
        {
            return (null, $"--from {request.From}: no such trial; the sweep has trials 0 to {state.Trials.Count - 1}");
        }

        var trial = state.Trials[request.From];
        var steps = given.Fields.GetValueOrDefault("steps")?.NumberValue ?? SweepPlan.GetLastStep(state.Spec!, trial);
        var checkpoint = request.HasFromStep
            ? trial.Checkpoints.LastOrDefault(entry => entry.Step == request.FromStep)
            : trial.Checkpoints.LastOrDefault();
        if (checkpoint is null)
        {
            var named = request.HasFromStep ? $"{request.From}@{request.FromStep}" : $"{request.From}";
            var kept = string.Join(", ", trial.Checkpoints.Select(entry => $"{entry.Step}").DefaultIfEmpty("none"));
            return (null, $"--from {named}: no such checkpoint; steps with a checkpoint: {kept}");
        }

        return steps <= checkpoint.Step
            ? (null, $"--steps: {steps} must be greater than {checkpoint.Step}, the step at which the new trial starts")
            : (SweepPlan.CreateOrigin(trial, checkpoint), null);
    }

    /// <summary>Finds errors in the values of a trial that starts from a checkpoint. Such a trial may change any field.</summary>
    private static IEnumerable<Violation> Check(CoordinatorState state, Struct given, TrialOrigin origin) =>
        SweepSpecRules.Check(StartFields.Vary(state.Spec!, state.Trials[origin.Trial].Parameters.Fields, given.Fields));
}
