using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Protocol.Search;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Sweeps;

/// <summary>Pure functions that choose the settings of a sweep's next trial. They use the sweep's search method and the results so far.</summary>
internal static class TrialSearch
{
    private static readonly TimeSpan _short = TimeSpan.FromMinutes(1);

    /// <summary>
    /// Cache of the search space of each sweep, and of its trials as points in this space.
    /// For each new trial, a search method may need the points of all earlier trials.
    /// </summary>
    private static readonly ConditionalWeakTable<SweepSpec, PointCache> _pointCaches = [];

    /// <summary>Returns the maximum number of trials of the sweep. Trials that users add don't count.</summary>
    public static int MaxTrials(CoordinatorState state)
    {
        var limits = state.Spec!.Limits;
        if (TriedCombinations.Find(state)?.UntriedCount is not { } left)
        {
            return limits.MaxTrials;
        }

        var repeats = state.Spec.Confirm is { } confirm
            ? Math.Max(0, (confirm.Top * confirm.Seeds) - state.Trials.Count(trial => trial.Repeats is not null))
            : 0;
        return Math.Min(limits.MaxTrials, state.Trials.Count - CountAddedByUser(state.Trials) + left + repeats);
    }

    /// <summary>
    /// Returns how many trials may be queued or running at once. Normally, that's limits.max_concurrent. If
    /// trials take less than a minute, the number is doubled, so that devices don't wait for the next trial.
    /// But it isn't doubled if the search needs the results of running trials to choose the next one.
    /// </summary>
    public static int MaxLive(CoordinatorState state)
    {
        var spec = state.Spec!;
        var ended = (state.Live().FirstOrDefault()?.Index ?? state.Trials.Count) - 1;
        var areShort =
            ended >= 0 && state.Trials[ended] is { StartedAt: { } from, EndedAt: { } to } && to - from < _short;
        var isSettled =
            spec.EarlyTerminate is null
            && (
                spec.Order == SweepSpecRules.LogicalOrder
                || SearchMethods.Get(spec.Method) is { Learns: false, Replaces: false }
            );
        return areShort && isSettled ? 2 * spec.Limits.MaxConcurrent : spec.Limits.MaxConcurrent;
    }

    /// <summary>Creates the next trial of the sweep. Returns null if none is left, or if other trials have to report results first.</summary>
    public static TrialRecord? DrawNext(CoordinatorState state)
    {
        var (spec, index) = (state.Spec!, state.Trials.Count);
        if (state.RequestedTrials.Count > 0)
        {
            return DrawRequested(state);
        }

        if (
            spec.Confirm is { } confirm
            && (
                index - CountAddedByUser(state.Trials) >= MaxTrials(state) - (confirm.Top * confirm.Seeds)
                || TriedCombinations.Find(state)?.AreExhausted == true
            )
        )
        {
            return Confirmation.DrawNext(state, confirm);
        }

        if (
            SearchMethods.Get(spec.Method).Replaces
            && index - CountAddedByUser(state.Trials) >= spec.Limits.MaxConcurrent
            && (!HasFreeSlot(state) || GetPopulation(state, GetPointCache(spec)).Count == 0)
        )
        {
            return null;
        }

        // In logical order, the choice must not depend on which trial ends first. So the search waits for all trials
        // up to a fixed distance before the new one. It ignores the results of later trials, even if they have ended.
        var known =
            spec.Order == SweepSpecRules.LogicalOrder
                ? Math.Max(0, index - (2 * spec.Limits.MaxConcurrent) + 1)
                : index;
        if (state.Live().FirstOrDefault()?.Index < known && known < index)
        {
            return null;
        }

        var tried = TriedCombinations.Find(state);
        if (tried?.AreExhausted == true)
        {
            return null;
        }

        var trial = Propose(state, known);

        if (tried?.Contains(trial.Parameters) != true)
        {
            return trial;
        }

        var draws = new Draws(spec.Seed, index - CountAddedByUser(state.Trials), "another combination");
        return tried.DrawUntried(draws) is { } other
            ? CreateTrial(index, other, "drawn at random from the untried combinations")
            : null;
    }

    /// <summary>Returns another seed for a trial. It has only 53 bits, because parameter values are stored as doubles.</summary>
    public static Value DeriveSeed(string key) =>
        Value.ForNumber(BinaryPrimitives.ReadUInt64LittleEndian(SHA256.HashData(Encoding.ASCII.GetBytes(key))) >> 11);

    private static Struct With(Struct parameters, Struct given)
    {
        var all = parameters.Clone();
        all.MergeFrom(given);
        return all;
    }

    /// <summary>
    /// Creates a trial that a user added. Parameters that the user didn't set are copied from
    /// the trial that the new one continues. If it starts at step 0, the search chooses them.
    /// </summary>
    private static TrialRecord DrawRequested(CoordinatorState state)
    {
        var (given, origin) = state.RequestedTrials[0];
        if (origin is not null)
        {
            var successor = CreateTrial(
                state.Trials.Count,
                With(state.Trials[origin.Trial].Parameters, given),
                $"added by a user; continues from trial {origin.Trial} at step {origin.Step}"
            );
            return successor with { IsAddedByUser = true, Origin = origin, LastCheckedStep = TrialRecord.NeverCheck };
        }

        var trial = Propose(state, state.Trials.Count);
        var drawn = With(trial.Parameters, given);
        var rest = trial.Parameters.Fields.Keys.Any(path => !given.Fields.ContainsKey(path));
        return trial with
        {
            Parameters = drawn,
            IsAddedByUser = true,
            SearchReason =
                $"added by a user{(rest ? $"; the search chose the other parameters: {trial.SearchReason}" : "")}",
        };
    }

    /// <param name="known">The search method sees the results of this many trials. All later trials count as running.</param>
    private static TrialRecord Propose(CoordinatorState state, int known)
    {
        // Don't count trials that users added. Otherwise, the search would skip grid points or random samples.
        var (spec, index) = (state.Spec!, state.Trials.Count);
        var place = index - CountAddedByUser(state.Trials);
        var (method, pointCache) = (SearchMethods.Get(spec.Method), GetPointCache(spec));
        var draws = new Draws(spec.Seed, place, "search");
        var results =
            method.Replaces
                ? new SearchResults(spec.Seed, place, [], [])
                {
                    Population = place < spec.Limits.MaxConcurrent ? [] : GetPopulation(state, pointCache),
                }
            : method.Learns ? CollectResults(state, pointCache, known, draws) with { Index = place }
            : new SearchResults(spec.Seed, place, [], []) { Combination = TriedCombinations.Find(state)?.FirstUntried };
        var proposal = method.Method.Next(pointCache.Space, results, draws);
        var drawn = new Struct { Fields = { proposal.Parameters.ToDictionary() } };
        var trial = CreateTrial(
            index,
            drawn,
            spec.Parameters.Count == 0 ? "the sweep searches no parameters" : proposal.Reason
        );
        var firstRung = method.Replaces ? StartFields.GetFirstStep(spec.Trial) : 0;
        return proposal.From is { } from
            ? trial with
            {
                Origin = SweepPlan.CreateOrigin(state.Trials[from], state.Trials[from].Checkpoints[^1]),
                Rung = state.Trials[from].Checkpoints[^1].Step,
            }
            : trial with
            {
                Rung = firstRung,
            };
    }

    private static PointCache GetPointCache(SweepSpec spec) =>
        _pointCaches.GetValue(spec, one => new PointCache(SweepSpace.Create(one)));

    /// <summary>Lists the trials whose checkpoints another trial can start from.</summary>
    private static List<Member> GetPopulation(CoordinatorState state, PointCache pointCache) =>
        [
            .. from curve in TrialScores.BuildCurves(state).Trials
            let trial = state.Trials[curve.Index]
            where
                (
                    trial is { Stop: false, Phase: TrialPhase.Queued or TrialPhase.Running }
                    || curve is { IsPaused: true }
                )
                && trial.Checkpoints.Count > 0
                && !curve.IsLost
                && curve.Values.Count > 0
                && trial.Checkpoints[^1].Step < curve.Steps
            let point = pointCache.PointOf(trial.Parameters)
            where point is not null
            select new Member(curve, point),
        ];

    /// <summary>Returns true if population-based training has lost a trial, and no other trial has replaced it yet.</summary>
    private static bool HasFreeSlot(CoordinatorState state) =>
        state.Trials.Count(HasLeft) > state.Trials.Count(trial => trial.Origin is not null && !trial.IsAddedByUser);

    /// <summary>
    /// Returns true if population-based training has to replace a trial, because the trial ended before
    /// its last step.
    /// </summary>
    private static bool HasLeft(TrialRecord trial) =>
        trial.Halt == TrialHalt.Stop
            ? trial.Phase != TrialPhase.Succeeded
            : !trial.IsAddedByUser
                && (
                    trial.Phase == TrialPhase.Failed || trial is { Phase: TrialPhase.Stopped, Collapse.Found: not null }
                );

    private static SearchResults CollectResults(CoordinatorState state, PointCache pointCache, int known, Draws draws)
    {
        var scores = TrialScores.Compute(state with { Trials = [.. state.Trials.Take(known)] }, draws);
        List<Result> finished = [],
            running = [];
        foreach (var trial in state.Trials)
        {
            // Skip a trial that started from another trial's checkpoint: its result says little about its own settings.
            if (
                trial.Repeats is not null
                || trial.Origin is not null
                || pointCache.PointOf(trial.Parameters) is not { } point
            )
            {
                continue;
            }

            if (trial.Index >= known || trial.Phase.IsLive())
            {
                running.Add(new Result(trial.Index, point, double.NaN));
            }
            else if (trial.Phase == TrialPhase.Failed || trial.Values.Count > 0 || trial.Checkpoints.Count > 0)
            {
                finished.Add(new Result(trial.Index, point, scores[trial.Index]));
            }
        }

        return new SearchResults(state.Spec!.Seed, state.Trials.Count, finished, running)
        {
            Sign =
                state.Spec.Metrics.Count > 0 ? 0
                : state.Spec.Metric.Goal == SweepSpecRules.Maximize ? -1
                : 1,
        };
    }

    private static int CountAddedByUser(IReadOnlyList<TrialRecord> trials) => TrialList.From(trials).AddedByUserCount;

    public static TrialRecord CreateTrial(int index, Struct drawn, string proposed) =>
        new()
        {
            Index = index,
            Parameters = drawn,
            Reason = "created",
            SearchReason = proposed,
        };

    private sealed record PointCache(SearchSpace Space)
    {
        private readonly ConditionalWeakTable<Struct, StrongBox<Point?>> _points = [];

        /// <summary>Converts parameters to a point in the search space. Null if the space no longer contains it.</summary>
        public Point? PointOf(Struct parameters) =>
            _points.GetValue(parameters, drawn => new StrongBox<Point?>(Space.Locate(drawn.Fields))).Value;
    }
}
