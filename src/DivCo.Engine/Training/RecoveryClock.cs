using System.Diagnostics;

namespace DivCo.Engine.Training;

/// <summary>
/// Chooses the steps after which a run saves a checkpoint only for recovery. The ranks' clocks differ, so the ranks regularly exchange their times,
/// and all make the same <see cref="RecoveryPlan"/> from the longest ones.
/// </summary>
internal sealed class RecoveryClock(TrainingRun run, PauseExchange exchange)
{
    private long _began;
    private int _plannedAt = run.Replica.Step;
    private TimeSpan _sincePlan;

    /// <summary>The step after which the ranks decide again.</summary>
    public int NextPlan { get; private set; } = run.Replica.Step + 1;

    public void BeginStep() => _began = Stopwatch.GetTimestamp();

    /// <summary>Returns true if the current state should be saved. All ranks must call it after the same steps, and at <see cref="NextPlan"/>.</summary>
    public bool EndStep()
    {
        var replica = run.Replica;
        var elapsed = Stopwatch.GetElapsedTime(_began);
        replica.UnsavedTime += elapsed;
        _sincePlan += elapsed;
        if (replica.Step < NextPlan)
        {
            return false;
        }

        var ownStep = _sincePlan / (replica.Step - _plannedAt);
        var times = exchange.Gather([
            .. BitConverter.GetBytes(replica.UnsavedTime.Ticks),
            .. BitConverter.GetBytes(ownStep.Ticks),
            .. BitConverter.GetBytes(run.RecoveryInterval.Ticks),
        ]);

        // A worker that has just joined learns here how much the others have trained before.
        replica.UnsavedTime = Read(0).Max();
        var plan = RecoveryPlan.Create(
            replica.Step,
            replica.Config.ReportEvery,
            replica.UnsavedTime,
            stepTime: Read(1).Max(),
            interval: Read(2).Min()
        );
        _plannedAt = replica.Step;
        NextPlan = plan.NextStep;
        _sincePlan = TimeSpan.Zero;
        return plan.IsDue;

        IEnumerable<TimeSpan> Read(int position) =>
            times.Select(record => new TimeSpan(BitConverter.ToInt64(record, position * sizeof(long))));
    }
}

/// <summary>The decision about a checkpoint for recovery.</summary>
/// <param name="IsDue">True to save now.</param>
/// <param name="NextStep">The step after which to decide again.</param>
internal readonly record struct RecoveryPlan(bool IsDue, int NextStep)
{
    private const int PlansPerInterval = 20;

    /// <summary>Steps may become much slower, for example when another update starts.</summary>
    private const int MostStepsAhead = 100;

    /// <summary>From this part of the interval on, a step with a report is saved.</summary>
    private const double EarlyPart = 0.9;

    /// <summary>Decides after a step. Prefers steps with a report, because a checkpoint doesn't hold the means and maxima since the last report.</summary>
    /// <param name="unsaved">Time of the steps since the last checkpoint.</param>
    /// <param name="interval">The most time that may be lost.</param>
    public static RecoveryPlan Create(int step, int reportEvery, TimeSpan unsaved, TimeSpan stepTime, TimeSpan interval)
    {
        var limit = step % reportEvery == 0 ? interval * EarlyPart : interval;
        var fitting = interval.Ticks / PlansPerInterval / Math.Max(1, stepTime.Ticks);
        var latest = step + (int)Math.Clamp(fitting, 1, MostStepsAhead);
        var reported = latest - (latest % reportEvery);
        return new(IsDue: unsaved >= limit, NextStep: reported > step ? reported : latest);
    }
}
