using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;
using Google.Protobuf.Collections;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The scores by which the search and the stopping rules compare trials. Lower
/// is better. Users see a different order, that of <see cref="TrialRanking"/>.
/// </summary>
internal static class TrialScores
{
    /// <summary>
    /// Returns a score for each trial, by index. The score of a halted trial is based on its
    /// expected final values. The score is NaN if the trial failed, collapsed or has no value.
    /// </summary>
    /// <param name="draws">Random numbers from which the weights of several metrics are drawn. Null to give all metrics the same weight.</param>
    public static double[] Compute(CoordinatorState state, Draws? draws = null)
    {
        var metrics = state.Spec!.Goal;
        var unknown = metrics.Select(_ => double.NaN).ToArray();
        return Combine(metrics, FinalValues(state).Select(end => end?.Values ?? unknown), draws);
    }

    /// <summary>Returns one score for each list of values. With several metrics, each score depends on all lists.</summary>
    /// <inheritdoc cref="Compute" path="/param"/>
    public static double[] Combine(
        IReadOnlyList<Metric> metrics,
        IEnumerable<IReadOnlyList<double>> values,
        Draws? draws = null
    )
    {
        var scores = values.Select(one => ToScores(metrics, one)).ToList();
        var weights = draws is { } random
            ? Goals.Weights(random, metrics.Count)
            : [.. metrics.Select(_ => 1.0 / metrics.Count)];
        return metrics.Count == 1 ? [.. scores.Select(score => score[0])] : Goals.Combine(scores, weights);
    }

    public static double[] ToScores(IReadOnlyList<Metric> metrics, IReadOnlyList<double> values) =>
        [.. metrics.Zip(values, ToScore)];

    /// <summary>
    /// Returns the values with which each trial counts at its last step. If a trial was halted earlier, returns the values
    /// that it would probably have reached. Until a trial has reached its last step, that can't be
    /// estimated, so the latest values are returned. Null if the trial failed, collapsed or has no values.
    /// </summary>
    public static IReadOnlyList<StepValues?> FinalValues(CoordinatorState state)
    {
        var metrics = state.Spec!.Goal;
        var curves = state.Trials.Select(trial => trial.IsLost ? [] : ListCounted(state, trial)).ToList();
        var last = curves.ConvertAll(curve => curve.LastOrDefault());
        var whole = (
            from trial in state.Trials
            let curve = curves[trial.Index]
            where curve.Count > 1 && curve[^1].Step >= SweepPlan.GetFinalStep(state.Spec!, trial)
            select StepScale.For(state.Spec!, trial).ToCommon(curve)
        ).ToList();
        Dictionary<int, double[]> gains = [];
        return [.. state.Trials.Select((trial, i) => last[i] is { } values ? Expected(trial, values) : null)];

        StepValues Expected(TrialRecord trial, StepValues values)
        {
            var steps = SweepPlan.GetFinalStep(state.Spec!, trial);
            if (values.Step >= steps || whole.Count == 0)
            {
                return values;
            }

            var step = StepScale.For(state.Spec!, trial).ToCommon(values.Step);
            if (!gains.TryGetValue(step, out var gain))
            {
                gains[step] = gain = [.. metrics.Select((metric, k) => ComputeMedianGain(whole, step, metric, k))];
            }

            return new(
                steps,
                [.. values.Values.Select((value, k) => ToScore(metrics[k], ToScore(metrics[k], value) + gain[k]))]
            );
        }
    }

    /// <summary>Returns the value with its sign changed if necessary, so that lower is better. An infinity becomes NaN, so that it's never the best.</summary>
    public static double ToScore(Metric metric, double value)
    {
        if (!double.IsFinite(value))
        {
            return double.NaN;
        }

        return metric.Direction == SweepSpecRules.Maximize ? -value : value;
    }

    /// <summary>Returns the curves by which stopping rules compare trials. They have the common steps of <see cref="StepScale"/>.</summary>
    public static Curves BuildCurves(CoordinatorState state)
    {
        var spec = state.Spec!;
        var way = TrainingWay.Of(spec);
        var scales = state.Trials.Select(trial => StepScale.For(spec, trial)).ToList();
        var trials = state
            .Trials.Zip(scales, (trial, scale) =>
                scale.IsSame ? trial : trial with { Values = scale.ToCommon(trial.Values) }
            )
            .ToList();
        var haveSameSteps = way.MeasuresCheckpoints && scales.Distinct().Count() == 1;
        var scoreOf = CreateScorer(spec.Goal, trials, haveSameSteps);
        var every = way.FindPeriod(spec.Trial, spec.Goal);
        return new([.. trials.Zip(scales, CreateCurve)], StepScale.GetMinSteps(spec), spec.EarlyTerminate.Eta, every)
        {
            StepsPerEpoch = StepScale.FindStepsPerEpoch(spec),
        };

        Curve CreateCurve(TrialRecord trial, StepScale scale)
        {
            var competes = EarlyStopping.Competes(trial);
            var steps = scale.ToCommon(SweepPlan.GetLastStep(spec, trial));
            var compared = trial.Values.Where(values => competes && (!values.IsClosing || values.Step >= steps));
            return new Curve(trial.Index, steps, [.. compared.Select(values => (values.Step, scoreOf(trial, values)))])
            {
                IsLost = competes && trial.IsLost,
                IsPaused = trial.Phase == TrialPhase.Paused,
                Rung = scale.ToCommon(trial.Rung),
                ValuesFrom = scale.ToCommon(trial.ValuesFrom),
            };
        }
    }

    /// <summary>
    /// Returns a function that scores a trial at one of its checkpoints. The score of a collapsed trial is NaN: its values may be good, but
    /// its images are useless.
    /// </summary>
    private static Func<TrialRecord, StepValues, double> CreateScorer(
        RepeatedField<Metric> metrics,
        List<TrialRecord> all,
        bool haveSameSteps
    )
    {
        if (metrics.Count == 1)
        {
            return (trial, values) => trial.Collapse.Found is null ? ToScore(metrics[0], values.Values[0]) : double.NaN;
        }

        // A score depends on the values of all trials at its step. Unless they have the same steps, each counts with its next values, or else its last.
        var trials = all.Where(trial => trial is { Collapse.Found: null, Values.Count: > 0 }).ToList();
        var steps = trials
            .SelectMany(trial => trial.Values, (trial, at) => (trial.Index, at.Step, at.Values))
            .GroupBy(entry => entry.Step)
            .OrderByDescending(step => step.Key);
        SortedDictionary<int, StepValues> next = new(
            trials.ToDictionary(trial => trial.Index, trial => trial.Values[^1])
        );
        Dictionary<(int Index, int Step), double> scores = [];
        foreach (var step in steps)
        {
            if (haveSameSteps)
            {
                next.Clear();
            }

            foreach (var entry in step)
            {
                next[entry.Index] = new(step.Key, entry.Values);
            }

            var combined = next.Zip(Combine(metrics, next.Values.Select(one => one.Values)));
            foreach (var (trial, score) in combined.Where(one => one.First.Value.Step == step.Key))
            {
                scores[(trial.Key, step.Key)] = score;
            }
        }

        return (trial, values) => scores.GetValueOrDefault((trial.Index, values.Step), double.NaN);
    }

    /// <summary>
    /// Returns the median change of a metric's score in complete trials, from a step to their end. Adding this
    /// change to a halted trial's values predicts its final values, so that it can be compared with complete trials.
    /// </summary>
    /// <param name="k">Position of the metric in the trials' values.</param>
    private static double ComputeMedianGain(List<IReadOnlyList<StepValues>> whole, int step, Metric metric, int k)
    {
        var gains = (
            from curve in whole
            let start = curve.FirstOrDefault(value => value.Step >= step) ?? curve[^1]
            let gain = ToScore(metric, curve[^1].Values[k]) - ToScore(metric, start.Values[k])
            where double.IsFinite(gain)
            orderby gain
            select gain
        ).ToList();
        return gains.Count == 0 ? 0 : gains[gains.Count / 2];
    }

    /// <summary>Returns the values with which a trial has counted at each of its measurements, up to the step at which it was pruned.</summary>
    private static List<StepValues> ListCounted(CoordinatorState state, TrialRecord trial)
    {
        var end = TrialResult.FindPrunedStep(state, trial) ?? int.MaxValue;
        var counted = TrialResult.Follow(state, trial).TakeWhile(one => one.Step <= end);
        return [.. counted.Select(one => one.Counted with { Step = one.Step })];
    }
}
