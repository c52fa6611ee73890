using DivCo.Cluster.Devices;
using DivCo.Protocol;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Pure functions that choose the number of workers for a trial with <c>resources.grow</c>. The trial starts with its minimum, and doubles while devices
/// are free and its steps get faster. <see cref="LeaseGrowth"/> and <see cref="QuorumLifecycle"/> then add or remove the workers.
/// </summary>
internal static class TrialGrowth
{
    /// <summary>A trial measures this share of its remaining time before it grows, but at most <see cref="_thorough"/>.</summary>
    private const double MeasuredShare = 0.01;

    /// <summary>Times that differ by less than this factor may be equal.</summary>
    private const double Noise = 1.2;

    /// <summary>A measurement of this length outlasts the usual disturbances.</summary>
    private static readonly TimeSpan _thorough = TimeSpan.FromSeconds(10);

    /// <summary>With less training left, a new quorum costs more than it gains.</summary>
    private static readonly TimeSpan _leastRest = TimeSpan.FromSeconds(2);

    /// <summary>After this time, a trial retries a size that was slower. Another program may have caused that.</summary>
    private static readonly TimeSpan _retryPeriod = TimeSpan.FromMinutes(15);

    /// <summary>Returns the trial's next choice. It equals the present one if there is nothing to change.</summary>
    public static GrowthState Next(TrialState state, QuorumView view, DeviceOffer offer)
    {
        var growth = state.Growth;
        var size = state.Size;
        if (!size.Grows || growth.IsOver)
        {
            return growth;
        }

        if (size.Max > size.Min && FindTrouble(state, view) is { } trouble)
        {
            var reason = $"returned to {Count(size.Min)}, because with more, {trouble}";
            return growth with { Workers = size.Min, IsOver = true, Reason = reason };
        }

        if (state.Quorum.Phase != QuorumPhase.Running || view.Stop)
        {
            return growth;
        }

        var order = state.Order!;
        var members = state.Quorum.Members;
        var report = view.FindReport(members[0], state.Quorum.Epoch);
        var step = (report?.Updates ?? 0) / Tasks.UpdatesPerStep(order.Trial);
        var stepsLeft = (order.PauseStep ?? order.Trial.Steps) - step;

        // After the last step, the devices are soon free anyway, and a new quorum would repeat the last evaluation.
        if (size.Max > Math.Max(size.Min, offer.Devices) && stepsLeft > 0)
        {
            var kept = RoundDown(state, Math.Min(offer.Devices, members.Count));
            var cause = offer.Waiter is { } waiter ? $"{waiter} waited for devices" : "no more were left";
            return Stay(growth, kept, cause);
        }

        if (report?.Pace is not { } pace)
        {
            return growth;
        }

        var secondsLeft = stepsLeft * pace.Step.TotalSeconds;
        if (secondsLeft < _leastRest.TotalSeconds)
        {
            return size.Max > members.Count ? StayUntilEnd(growth, members.Count) : growth;
        }

        var isMeasured = pace.Measured >= _thorough || pace.Measured.TotalSeconds >= MeasuredShare * secondsLeft;
        if (size.Max != members.Count || !isMeasured)
        {
            return growth;
        }

        var present = new StepTime(members.Count, pace.Step, view.Now);
        return CompareWithFewer(growth, present, pace) ?? ConsiderMore(state, offer, present, pace, secondsLeft);
    }

    /// <summary>Judges the last growth. Null if it's known to have paid, or if there was none.</summary>
    private static GrowthState? CompareWithFewer(GrowthState growth, StepTime present, WorkerPace pace)
    {
        if (growth.Times.Where(time => time.Workers < present.Workers).MinBy(time => time.Step) is not { } fewer)
        {
            return null;
        }

        if (present.Step >= fewer.Step)
        {
            return pace.Measured < _thorough ? growth : AvoidSlower(growth.Note(present), fewer.Workers, present);
        }

        var isKnown = growth.Times.Any(time => time.Workers == present.Workers);
        return isKnown ? null : growth.Note(present) with { Reason = $"grew to {Count(present.Workers)}" };
    }

    private static GrowthState ConsiderMore(
        TrialState state,
        DeviceOffer offer,
        StepTime present,
        WorkerPace pace,
        double secondsLeft
    )
    {
        var growth = state.Growth;
        var order = state.Order!;
        var workers = present.Workers;
        if (offer.Devices <= workers)
        {
            return growth;
        }

        if (order.Trial is { HasExact: true, Exact: false })
        {
            return Stay(
                growth,
                workers,
                "with exact: false, their number may change the weights; set resources.workers"
            );
        }

        var next = RoundDown(state, Math.Min(offer.Devices, 2 * workers));
        if (next <= workers)
        {
            return Stay(growth, workers, WorkerCount.ExplainLimit(order.Trial));
        }

        next = RoundDown(state, Math.Min(next, order.Size.Max));
        if (next <= workers)
        {
            return Stay(growth, workers, $"resources.elastic.max is {order.Size.Max}");
        }

        next = RoundDown(state, Math.Min(next, workers + pace.Room));
        if (next <= workers)
        {
            return Stay(growth, workers, "the main memory has no room for more workers");
        }

        if (FindSlower(growth, present, next) is { } slower)
        {
            return AvoidSlower(growth, workers, slower);
        }

        // The others train on while a new worker prepares. The factor leaves time for copying the state, and for a slower start.
        if (secondsLeft < 2 * (pace.Preparation + _leastRest).TotalSeconds)
        {
            return StayUntilEnd(growth, workers);
        }

        return growth with
        {
            Workers = next,
            Reason = $"took {Count(next)} to compare their speed",
            Times = [.. growth.Times.Where(time => time.Workers < workers), present],
        };
    }

    /// <summary>Returns a recent measurement by which so many workers are no faster. Null if there is none, or if the steps have become slower since.</summary>
    private static StepTime? FindSlower(GrowthState growth, StepTime present, int workers)
    {
        var before = growth.Times.FirstOrDefault(time => time.Workers == present.Workers) ?? present;
        return growth
            .Times.Where(time => time.Workers > present.Workers && time.Workers <= workers)
            .Where(time => present.At - time.At < _retryPeriod)
            .FirstOrDefault(time => time.Step >= before.Step && time.Step * Noise >= present.Step);
    }

    /// <summary>Returns a failure that is about to end the trial, and that its further workers may have caused. Null if there is none.</summary>
    private static string? FindTrouble(TrialState state, QuorumView view)
    {
        var quorum = state.Quorum;
        var refusal = quorum
            .Members.Select(member => view.FindReport(member, quorum.Epoch))
            .FirstOrDefault(report => report?.Phase == QuorumMemberPhase.Refused);
        return state switch
        {
            { Shortages.Count: >= ShortageLimit.MaxShortages - 1 } => "it ran out of memory",
            { Crashes.IsLastTry: true } => "its servers crashed",
            { Quorum.Failures: >= TrialLifecycle.MaxFailures - 1 } => "its workers failed",
            { Retries.Training.Count: >= RetryLimit.MaxTries - 1 } => "its step's Python failed",
            { Quorum.Phase: QuorumPhase.Syncing } when refusal is not null =>
                $"a worker couldn't join: {States.Headline(refusal.Reason)}",
            _ => null,
        };
    }

    private static GrowthState AvoidSlower(GrowthState growth, int workers, StepTime slower) =>
        Stay(growth, workers, $"{slower.Workers} were slower");

    private static GrowthState StayUntilEnd(GrowthState growth, int workers) =>
        Stay(growth, workers, "too few steps were left to pay for the start of another worker");

    private static GrowthState Stay(GrowthState growth, int workers, string cause) =>
        growth with
        {
            Workers = workers,
            Reason = $"kept {Count(workers)}, because {cause}",
        };

    private static int RoundDown(TrialState state, int workers) =>
        Math.Max(state.Size.Min, WorkerCount.RoundDown(workers, state.Order!.Trial));

    private static string Count(int devices) => CountText.Format(devices, "device");
}
