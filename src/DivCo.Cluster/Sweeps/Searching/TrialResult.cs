using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The pure functions that choose the measurement with which a trial counts. The ranking, the search, the API's
/// <c>value</c> and <c>best_step</c>, and the checkpoint that users get all follow from <see cref="Find"/>.
/// </summary>
internal static class TrialResult
{
    /// <summary>Returns the values with which a trial counts, and their step. They may be NaN. Null if the trial has no measurement.</summary>
    /// <remarks>A pruned trial ends at its comparison, however far it trained before its stop arrived.</remarks>
    public static StepValues? Find(CoordinatorState state, TrialRecord trial) =>
        FindAt(state, trial, FindPrunedStep(state, trial) ?? int.MaxValue);

    /// <summary>Like <see cref="Find"/>, but as if the trial had ended with its first measurement from a step on.</summary>
    public static StepValues? FindAt(CoordinatorState state, TrialRecord trial, int step)
    {
        StepValues? counted = null;
        foreach (var (reached, leader) in Follow(state, trial))
        {
            counted = leader;
            if (reached >= step)
            {
                break;
            }
        }

        return counted;
    }

    /// <summary>Returns the trial's value of the first goal. Null unless it has a finite one.</summary>
    public static double? FindValue(CoordinatorState state, TrialRecord trial) =>
        Find(state, trial)?.Values[0] is { } value && double.IsFinite(value) ? value : null;

    /// <summary>Returns the metrics of the step with which a trial counts. If its checkpoint is gone, only the goals are known.</summary>
    /// <param name="result">The result of <see cref="Find"/>.</param>
    public static Dictionary<string, double> ListMetrics(CoordinatorState state, TrialRecord trial, StepValues result)
    {
        if (trial.Checkpoints.LastOrDefault(entry => entry.Step == result.Step && entry.HasMetrics) is { } checkpoint)
        {
            return checkpoint.Metrics;
        }

        return state
            .Spec!.Goal.Select(goal => goal.Name)
            .Zip(result.Values)
            .DistinctBy(one => one.First)
            .ToDictionary();
    }

    /// <summary>Returns the step of the checkpoint that users get. Null if that's simply the last one.</summary>
    public static int? FindBestStep(CoordinatorState state, TrialRecord trial) =>
        CountsBest(state, trial) && Find(state, trial) is { } best && double.IsFinite(best.Values[0])
            ? best.Step
            : null;

    /// <summary>Returns true if a trial counts with its best measurement, and false if it counts with its end.</summary>
    /// <remarks>The best value of a training batch is only a lucky batch, and several goals have no common best step.</remarks>
    public static bool CountsBest(CoordinatorState state, TrialRecord trial)
    {
        var spec = state.Spec!;
        var drawn = trial.Parameters.Fields.GetValueOrDefault("checkpoint.keep_best");
        var keepsBest = (drawn?.NumberValue ?? spec.Trial.Checkpoint?.KeepBest) > 0;
        return state.RanksByBest && keepsBest && spec.Goal.Count == 1 && HasMeasuredGoal(spec, trial);
    }

    /// <summary>Returns true if the first goal measures a checkpoint's weights, instead of coming from the training steps.</summary>
    public static bool HasMeasuredGoal(SweepSpec spec, TrialRecord trial) =>
        TrainingWay.Of(spec).IsMeasured(spec.Goal[0].Name, trial.Report.ValidationMetrics ?? []);

    /// <summary>Returns the step at which a stopping rule has halted the trial. Null if none has, or if the trial finished before its stop arrived.</summary>
    public static int? FindPrunedStep(CoordinatorState state, TrialRecord trial) =>
        state.RanksByBest && trial.Phase != TrialPhase.Succeeded ? trial.PrunedAt : null;

    /// <summary>Returns the step of each measurement, oldest first, with the values with which the trial would count if it ended there.</summary>
    public static IEnumerable<(int Step, StepValues Counted)> Follow(CoordinatorState state, TrialRecord trial)
    {
        var countsBest = CountsBest(state, trial);
        StepValues? leader = null;
        foreach (var values in ListCompeting(state, trial))
        {
            if (!countsBest || leader is null || Replaces(state, trial, values, leader))
            {
                leader = values;
            }

            yield return (values.Step, leader);
        }
    }

    /// <summary>Returns the steps with which a trial counts, or may count later. The sweep must keep their values and their checkpoints.</summary>
    public static HashSet<int> ListCandidates(CoordinatorState state, TrialRecord trial)
    {
        if (!CountsBest(state, trial))
        {
            return [];
        }

        // The best regular value counts again if the trial trains on, and a rule may halt it at any step that it hasn't judged yet.
        var regular = trial with { Values = [.. trial.Values.Where(values => !values.IsClosing)] };
        var mayBePruned =
            StoppingRules.ComparesTrials(state.Spec!)
            && trial.Phase != TrialPhase.Succeeded
            && EarlyStopping.Competes(trial);
        var judged = mayBePruned ? trial.PrunedAt ?? trial.LastCheckedStep : int.MaxValue;
        var later = Follow(state, regular).Where(one => one.Step > judged).Select(one => one.Counted);
        StepValues?[] candidates = [Find(state, trial), FindAt(state, regular, judged), .. later];
        return
        [
            .. candidates.OfType<StepValues>().Where(one => double.IsFinite(one.Values[0])).Select(one => one.Step),
        ];
    }

    /// <summary>Leaves out a closing value once the trial has trained on. A goal that no checkpoint has is NaN.</summary>
    private static IEnumerable<StepValues> ListCompeting(CoordinatorState state, TrialRecord trial)
    {
        if (trial is not { Values: [], LastMeasured: { } last })
        {
            return trial.Values.Where(values => !values.IsClosing || values.Step >= trial.Step);
        }

        var known = state.Spec!.Goal.Select(metric => last.Metrics.GetValueOrDefault(metric.Name, double.NaN));
        return [new(last.Step, [.. known])];
    }

    /// <summary>Of equal values, the later one wins. So does any value of changed code, which may measure something else.</summary>
    private static bool Replaces(CoordinatorState state, TrialRecord trial, StepValues later, StepValues leader)
    {
        var spec = state.Spec!;
        var score = TrialScores.ToScore(spec.Goal[0], later.Values[0]);
        var best = TrialScores.ToScore(spec.Goal[0], leader.Values[0]);
        var isOfNewCode =
            CheckpointLedger.CountLaterChanges(spec, trial.Changes, later.Step)
            < CheckpointLedger.CountLaterChanges(spec, trial.Changes, leader.Step);
        return double.IsNaN(best) || score <= best || (isOfNewCode && !double.IsNaN(score));
    }
}
