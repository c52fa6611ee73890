using System.Runtime.CompilerServices;
using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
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

    /// <summary>Returns the maximum number of trials of the sweep, with the repeats of <c>confirm</c>.</summary>
    public static int MaxTrials(CoordinatorState state) => MaxSearched(state) + Confirmation.CountPlanned(state);

    /// <summary>Returns true if the search will choose no more settings.</summary>
    public static bool HasDrawnAll(CoordinatorState state) =>
        CountSearched(state) >= MaxSearched(state) || SearchEnd.Explain(state) is not null;

    /// <summary>Returns the number of trials whose settings the search has chosen. Only these count for <c>limits.max_trials</c>.</summary>
    public static int CountSearched(CoordinatorState state) =>
        state.Trials.Count - TrialList.From(state.Trials).RepeatCount;

    /// <summary>Returns the most trials that the search can choose.</summary>
    public static int MaxSearched(CoordinatorState state)
    {
        // A successor keeps all trials, even if it has a lower limit.
        var searched = CountSearched(state);
        var limit = Math.Max(searched, state.Spec!.Limits.MaxTrials);
        return TriedCombinations.Find(state).UntriedCount is { } left ? Math.Min(limit, searched + left) : limit;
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
            !StoppingRules.ComparesTrials(spec)
            && (spec.Order == SweepSpecRules.LogicalOrder || !SearchMethods.Get(spec.Method).Learns);
        return areShort && isSettled ? 2 * spec.Limits.MaxConcurrent : spec.Limits.MaxConcurrent;
    }

    /// <summary>Creates the next trial of the sweep. Returns null if none is left, or if other trials have to report results first.</summary>
    public static TrialRecord? DrawNext(CoordinatorState state)
    {
        var spec = state.Spec!;
        var index = state.Trials.Count;
        if (HasDrawnAll(state))
        {
            return Confirmation.DrawNext(state);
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
        var trial = Propose(state, known);
        if (!tried.Contains(trial.Parameters))
        {
            return trial;
        }

        var draws = new Draws(spec.Seed, CountSearched(state), "another combination");
        return tried.DrawUntried(draws) is { } other
            ? CreateTrial(index, other, "drawn at random from the untried combinations")
            : null;
    }

    /// <summary>Returns the settings that a new sweep will give its trial 0.</summary>
    public static TrialSpec PredictFirst(SweepSpec complete) =>
        SweepDefaults.Resolve(complete, Propose(new() { Spec = complete }, known: 0).Parameters.Fields);

    /// <param name="known">The search method sees the results of this many trials. All later trials count as running.</param>
    private static TrialRecord Propose(CoordinatorState state, int known)
    {
        // Don't count repeats. Otherwise, the search would skip grid points or random samples.
        var spec = state.Spec!;
        var index = state.Trials.Count;
        var place = CountSearched(state);
        var method = SearchMethods.Get(spec.Method);
        var pointCache = GetPointCache(spec);
        var draws = new Draws(spec.Seed, place, "search");
        var results = method.Learns
            ? CollectResults(state, pointCache, known, draws) with
            {
                Index = place,
            }
            : new SearchResults(spec.Seed, place, [], []) { Combination = TriedCombinations.Find(state).FirstUntried };
        var proposal = pointCache.Space.ApplyFirst(
            method.Method.Next(pointCache.Space, results, draws),
            spec.Seed,
            place
        );
        return CreateTrial(
            index,
            new Struct { Fields = { proposal.Parameters.ToDictionary() } },
            spec.Parameters.Count == 0 ? "the sweep searches no parameters" : proposal.Reason
        );
    }

    private static PointCache GetPointCache(SweepSpec spec) =>
        _pointCaches.GetValue(spec, one => new PointCache(SweepSpace.Create(one)));

    private static SearchResults CollectResults(CoordinatorState state, PointCache pointCache, int known, Draws draws)
    {
        var scores = TrialScores.Compute(state with { Trials = [.. state.Trials.Take(known)] }, draws);
        List<Result> finished = [],
            running = [];
        foreach (var trial in state.Trials)
        {
            if (trial.Repeats is not null || pointCache.PointOf(trial.Parameters) is not { } point)
            {
                continue;
            }

            if (trial.Index >= known || trial.Phase.IsLive())
            {
                running.Add(new Result(trial.Index, point, double.NaN));
            }
            else if (trial.Phase == TrialPhase.Failed || trial.Values.Count > 0 || trial.LastMeasured is not null)
            {
                finished.Add(new Result(trial.Index, point, scores[trial.Index]));
            }
        }

        return new SearchResults(state.Spec!.Seed, state.Trials.Count, finished, running)
        {
            Sign = state.Spec.Goal switch
            {
                { Count: > 1 } => 0,
                [{ Direction: SweepSpecRules.Maximize }] => -1,
                _ => 1,
            },
        };
    }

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
