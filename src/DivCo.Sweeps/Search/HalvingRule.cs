namespace DivCo.Sweeps.Search;

/// <summary>
/// Asynchronous successive halving (ASHA) that pauses trials instead of stopping them. Trials are compared at certain steps, called rungs: at
/// min_steps, at eta times min_steps, and so on. At each rung, one in eta trials continues: the best of those that reached the rung. As in Optuna,
/// the very best always does, so even a small search finishes a trial. Better GAN
/// settings often start slower, so every tenth trial is a control that is never paused. A rung pauses other trials only as long as the controls'
/// ranking there predicts their final ranking.
/// </summary>
internal sealed class HalvingRule : IStoppingRule
{
    /// <summary>
    /// Minimum agreement between the early and the final ranking (Kendall's tau, from -1 to 1). Below it, the early ranking predicts nothing.
    /// </summary>
    private const double LeastTau = 0.2;

    private const int FewestControls = 4;
    private const int ControlEvery = 10;

    /// <summary>
    /// Compares a trial with the others at every rung that it has reached since the last call, because several checkpoints may arrive at
    /// once. The trial pauses at the first rung where it isn't among the best.
    /// </summary>
    public StoppingDecision Decide(Curves curves, Curve trial)
    {
        var last = trial.Rung;
        var reached = trial.Values.Count == 0 ? 0 : trial.Values[^1].Step;
        var due = Rungs(curves, trial.Steps)
            .Where(rung => rung <= reached && (rung > last || (rung == last && trial.IsPaused)));
        StoppingDecision? verdict = null;
        foreach (var rung in reached < trial.Steps ? due : [])
        {
            verdict = Compare(curves, trial, rung) with { Rung = rung };
            if (verdict.Action != TrialAction.Continue)
            {
                return verdict;
            }
        }

        return verdict ?? new StoppingDecision(TrialAction.Continue, DescribeProgress(curves, trial)) { Rung = last };
    }

    private static string DescribeProgress(Curves curves, Curve trial) =>
        trial.Rung == 0
            ? "hasn't reached the first rung yet"
            : $"was compared at {curves.Describe(trial, trial.Rung)}; continues to the next rung";

    private static StoppingDecision Compare(Curves curves, Curve trial, int rung)
    {
        if (IsControl(trial))
        {
            return new StoppingDecision(
                TrialAction.Continue,
                "a control trial, which always runs to the end, to show whether early values predict final ones"
            );
        }

        var controls = curves
            .Trials.Where(other =>
                IsControl(other)
                && !other.IsLost
                && other.IsComparableAt(rung)
                && other.ScoreAt(rung) is not null
                && other.ScoreAt(other.Steps) is not null
            )
            .ToList();
        if (controls.Count >= FewestControls && Tau(controls, rung) is < LeastTau and var tau)
        {
            return new StoppingDecision(
                TrialAction.Continue,
                $"values at {curves.Describe(trial, rung)} don't predict final ones (Kendall's tau of {controls.Count} control trials: {tau.ToString("0.00")}), so all trials continue"
            );
        }

        var own = trial.ScoreAt(rung)!.Value;
        var reached = 0;
        var better = 0;
        foreach (var other in curves.Trials)
        {
            if (other.IsComparableAt(rung) && other.ScoreAt(rung) is { } score)
            {
                var isAhead = score < own || (score == own && other.Index < trial.Index);
                reached++;

                // A trial that has failed since then leaves its place to the next one.
                better += isAhead && !other.IsLost ? 1 : 0;
            }
        }

        var best = Math.Max(1, reached / curves.Eta);
        var share = best == 1 ? "only the best one continues" : $"only the best {best} continue";
        var standing = $"rank {better + 1} of {reached} at {curves.Describe(trial, rung)}; {share}";
        return better < best
            ? new StoppingDecision(TrialAction.Continue, standing)
            : new StoppingDecision(TrialAction.Pause, standing);
    }

    /// <summary>Returns true if the trial is a control, which is never paused.</summary>
    public static bool IsControl(Curve trial) => trial.Index % ControlEvery == ControlEvery - 1;

    /// <summary>Returns the steps at which trials are compared.</summary>
    private static IEnumerable<int> Rungs(Curves curves, int end)
    {
        for (long steps = curves.MinSteps; steps < end; steps *= curves.Eta)
        {
            var rung = (steps + curves.CheckpointEvery - 1) / curves.CheckpointEvery * curves.CheckpointEvery;
            if (rung >= end)
            {
                yield break;
            }

            yield return (int)rung;
        }
    }

    /// <summary>Returns Kendall's tau-a between the values at a rung and the final ones.</summary>
    private static double Tau(List<Curve> trials, int rung)
    {
        var agreeing = 0;
        var pairs = 0;
        for (var i = 0; i < trials.Count; i++)
        {
            for (var j = 0; j < i; j++)
            {
                var there = Compare(trials[i].ScoreAt(rung), trials[j].ScoreAt(rung));
                var end = Compare(trials[i].ScoreAt(trials[i].Steps), trials[j].ScoreAt(trials[j].Steps));
                agreeing += there * end;
                pairs++;
            }
        }

        return (double)agreeing / pairs;
    }

    private static int Compare(double? a, double? b) => a!.Value.CompareTo(b!.Value);
}
