using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Output;

/// <summary>Progress of a whole sweep, including trials that don't exist yet.</summary>
/// <param name="Share">Share of the work that is done, from 0 to 1.</param>
/// <param name="Left">Remaining time at the current speed. Null if no trial is training.</param>
internal sealed record SweepEstimate(int Trials, double Share, TimeSpan? Left)
{
    public static SweepEstimate Create(Sweep sweep)
    {
        var trials = sweep.Status.Trials;
        var planned = Math.Max(trials.Count, CountPlannedTrials(sweep.Spec));
        if (sweep.Status.State == State.Succeeded || planned == 0)
        {
            return new(planned, 1, null);
        }

        var (done, all) = CountWork(sweep, planned);

        // Estimate the time of a full trial from the running trials.
        var running = trials
            .Select(trial => (Left: Display.EstimateTimeLeft(trial, sweep.Spec), Share: 1 - ShareDone(trial)))
            .Where(one => one.Left is not null && one.Share > 0)
            .ToList();
        if (running.Count == 0)
        {
            return new(planned, done / all, null);
        }

        var secondsPerTrial = running.Average(one => one.Left!.Value.TotalSeconds / one.Share);
        var slowest = running.Max(one => one.Left!.Value.TotalSeconds);
        var seconds = Math.Max((all - done) * secondsPerTrial / running.Count, slowest);
        return new(planned, done / all, seconds < 1e8 ? TimeSpan.FromSeconds(seconds) : null);
    }

    /// <summary>Returns a progress bar of <paramref name="length"/> characters.</summary>
    public string RenderBar(int length)
    {
        var filled = (int)Math.Round(Math.Clamp(Share, 0, 1) * length);
        return new string('━', filled) + new string('─', length - filled);
    }

    /// <summary>Returns how much work is done, and how much work the whole sweep has. The unit is one trial with all its steps.</summary>
    private static (double Done, double All) CountWork(Sweep sweep, int planned)
    {
        var trials = sweep.Status.Trials;
        var halted = trials.Where(IsHalted).ToList();
        if (sweep.Spec?.EarlyTerminate is null || halted.Count == 0)
        {
            return (trials.Sum(trial => IsOver(trial, sweep) ? 1 : ShareDone(trial)), planned);
        }

        // With early stopping, few trials reach their last step. Expect the other trials to get as far as the average trial that has ended or
        // is paused.
        var usual = halted.Average(ShareDone);
        var begun = trials.Sum(trial => IsHalted(trial) ? ShareDone(trial) : Math.Max(ShareDone(trial), usual));
        return (trials.Sum(ShareDone), begun + ((planned - trials.Count) * usual));
    }

    /// <summary>The trials that stop with their sweep go on when it's resumed.</summary>
    private static bool IsOver(Trial trial, Sweep sweep) =>
        trial.State == State.Stopped ? sweep.Status.State == State.Running : trial.State.HasEnded();

    private static bool IsHalted(Trial trial) => trial.State.HasEnded() || trial.State == State.Paused;

    private static double ShareDone(Trial trial) =>
        trial.Steps > 0 ? Math.Clamp((double)trial.Step / trial.Steps, 0, 1) : 0;

    /// <summary>Returns the maximum number of trials that the sweep will have. 0 if that number isn't known.</summary>
    public static int CountPlannedTrials(SweepSpec? spec)
    {
        if (spec?.Limits is not { HasMaxTrials: true } limits)
        {
            return 0;
        }

        // A newer server may have a method that this release doesn't know.
        var isKnown = SearchMethods.All.Any(method => method.Name == spec.Method);
        return isKnown ? TrialCount.Maximum(spec) : limits.MaxTrials;
    }
}
