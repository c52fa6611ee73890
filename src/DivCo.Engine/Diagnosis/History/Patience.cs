using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Diagnosis;

/// <summary>
/// The rule that ends a trial whose metric no longer improves. It counts as Lightning's <c>EarlyStopping</c> does. Its functions are pure, and read
/// only the trial's own values, so the trial ends at the same step on any workers.
/// </summary>
/// <param name="rule">A rule with <c>patience</c>.</param>
/// <param name="goal">The first metric of the sweep's goal.</param>
public sealed class Patience(EarlyTerminate rule, Metric goal)
{
    /// <summary>The name of the metric that must improve.</summary>
    public string MetricName => goal.Name;

    /// <summary>Returns null unless there is a rule with <c>patience</c>.</summary>
    public static Patience? Create(EarlyTerminate? rule, Metric? goal) =>
        rule is { HasPatience: true } && goal is not null ? new(rule, goal) : null;

    /// <summary>Returns the plateau after a checkpoint. One that lacks the metric, or that has counted already, changes nothing.</summary>
    public Plateau Count(Plateau before, int step, IReadOnlyDictionary<string, double> metrics)
    {
        if (step <= before.Step || !metrics.TryGetValue(goal.Name, out var value))
        {
            return before;
        }

        var gain = goal.Direction == SweepSpecRules.Maximize ? value - before.Best : before.Best - value;
        var isBetter = double.IsFinite(value) && (double.IsNaN(before.Best) || gain > rule.MinDelta);
        return isBetter ? new(step, step, value, Length: 0) : before with { Step = step, Length = before.Length + 1 };
    }

    /// <summary>Returns true if the trial ends at a step unless its value there is better.</summary>
    public bool MayRunOut(Plateau before, int step) => before.Length + 1 >= rule.Patience && step >= rule.MinSteps;

    /// <summary>Returns the reason why the trial ends at the plateau's last step. Null if it goes on.</summary>
    /// <param name="counted">The word for what the plateau counts.</param>
    public string? FindEnd(Plateau plateau, string counted = "checkpoint")
    {
        if (plateau.Length < rule.Patience || plateau.Step < rule.MinSteps)
        {
            return null;
        }

        var start = $"stopped early after step {plateau.Step}: {goal.Name}";
        var checkpoints = $"{CountText.Format(plateau.Length, counted)} (early_terminate.patience)";
        var margin = rule.MinDelta > 0 ? $" by more than {rule.MinDelta}" : "";
        return double.IsNaN(plateau.Best)
            ? $"{start} has had no finite value in {checkpoints}"
            : $"{start} hasn't improved{margin} for {checkpoints}, since {plateau.Best:g5} at step {plateau.BestStep}";
    }
}
