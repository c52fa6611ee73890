using DivCo.Api.V1;
using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Settings;

/// <summary>The schedule of the learning rate: a factor for each step of a training.</summary>
/// <param name="DecayFrom">Number of steps before the rate starts to fall.</param>
/// <param name="End">Number of steps after which the factor would reach <see cref="FinalFactor"/>.</param>
public sealed record LearningRateSchedule(DecayCurve Curve, int DecayFrom, int End)
{
    public static LearningRateSchedule Constant { get; } = new(DecayCurve.Constant, 0, 0);

    /// <summary>Number of steps in which the factor rises linearly. The last of them has the full rate.</summary>
    public int Warmup { get; init; }

    public double FinalFactor { get; init; }

    /// <summary>The trial's step from which all other numbers count: 0, or the start of a later stage.</summary>
    public int Start { get; init; }

    /// <summary>
    /// Returns the last step up to which two trials have the same learning rates, including those of the step that follows it. The trials may differ
    /// in their steps and in <see cref="OptimizerFields.IsOfDecay"/>. <see cref="int.MaxValue"/> if the rates never differ.
    /// </summary>
    public static int FindLastSharedStep(TrialSpec one, TrialSpec other)
    {
        var networks = TrainedNetworks.Of(one);
        var steps =
            from network in networks.Names
            let schedules = new[] { Parse(one, networks, network), Parse(other, networks, network) }
            where schedules[0] != schedules[1]
            from schedule in schedules
            where schedule.Curve != DecayCurve.Constant

            // In a later stage, one of them may repeat its warm-up while the other counts on.
            select one.HasOrigin && schedule.Warmup > 0 ? 0 : schedule.DecayFrom;
        return steps.DefaultIfEmpty(int.MaxValue).Min();
    }

    /// <summary>Returns the factor by which the learning rate is multiplied. It has the same bits on all machines.</summary>
    /// <param name="step">Number of completed steps since <see cref="Start"/>.</param>
    public double Factor(int step)
    {
        var rise = step < Warmup ? (step + 1.0) / Warmup : 1;
        return step > DecayFrom ? rise * Decay((double)(step - DecayFrom) / Math.Max(1, End - DecayFrom)) : rise;
    }

    /// <inheritdoc cref="OptimizerConfig.Parse" path="/param"/>
    [Setting(
        "optimizer.warmup",
        "Steps in which the learning rate rises linearly to its full value.",
        Type = typeof(int),
        Min = 0,
        Max = 10_000_000,
        WhenAbsent = 0,
        OtherNames = ["warmup_steps", "num_warmup_steps", "lr_warmup_steps"]
    )]
    [Setting(
        "optimizer.schedule",
        "Curve along which the learning rate falls until the last step.",
        Type = typeof(DecayCurve),
        Default = OptimizerFields.Constant,
        OtherNames = ["lr_schedule", "lr_policy", "lr_scheduler", "scheduler"]
    )]
    [Setting(
        "optimizer.decay_from",
        "Step from which the learning rate falls.",
        Type = typeof(int),
        Min = 0,
        Max = 10_000_000,
        DefaultText = "the end of the warm-up",
        When = nameof(FieldConditions.FallingRate)
    )]
    [Setting(
        "optimizer.final_factor",
        "Share of the learning rate that is left at the end of its schedule.",
        Type = typeof(double),
        Min = 0,
        Max = 1,
        DefaultText = "0; exponential: 0.01",
        When = nameof(FieldConditions.FallingRate)
    )]
    internal static LearningRateSchedule Parse(TrialSpec trial, TrainedNetworks networks, string? network)
    {
        var curve = Choice.Parse<DecayCurve>(Get("schedule", OptimizerFields.Constant));
        var warmup = Get("warmup", 0);
        if (curve == DecayCurve.Constant)
        {
            return Constant with { Warmup = warmup };
        }

        return new(curve, Get("decay_from", warmup), trial.Steps)
        {
            Warmup = warmup,
            FinalFactor = Get("final_factor", curve == DecayCurve.Exponential ? 0.01 : 0),
        };

        T Get<T>(string field, T otherwise) => networks.Get(trial, network, field, otherwise);
    }

    /// <summary>Returns the schedule that begins at a later step, and has the same end. A rate that would have fallen before then waits for its warm-up.</summary>
    internal LearningRateSchedule StartAt(int step)
    {
        if (step <= Start)
        {
            return this;
        }

        if (Curve == DecayCurve.Constant)
        {
            return this with { Start = step };
        }

        var delay = step - Start;
        var followsWarmup = DecayFrom == Warmup || DecayFrom < delay;
        return this with { Start = step, DecayFrom = followsWarmup ? Warmup : DecayFrom - delay, End = End - delay };
    }

    /// <summary>Returns this schedule for a later stage. It counts on if it would have given the source's factors so far. Otherwise it spans the stage.</summary>
    /// <param name="source">The network's schedule in the source. Null if it had none.</param>
    /// <param name="step">The step at which the stage begins.</param>
    public LearningRateSchedule Continue(LearningRateSchedule? source, int step)
    {
        if (source is null || source.Start >= step)
        {
            return StartAt(step);
        }

        var continued = StartAt(source.Start);
        var risesAlike = (continued.Start, continued.Warmup) == (source.Start, source.Warmup);
        var isAlike = risesAlike && !continued.FallsBefore(step) && !source.FallsBefore(step);
        return isAlike || continued == source ? continued : StartAt(step);
    }

    private bool FallsBefore(int step) => Curve != DecayCurve.Constant && step - Start > DecayFrom;

    /// <param name="progress">From 0 to 1.</param>
    private double Decay(double progress) =>
        Curve switch
        {
            DecayCurve.Linear => FinalFactor + ((1 - FinalFactor) * (1 - progress)),
            DecayCurve.Cosine => FinalFactor + ((1 - FinalFactor) * (1 + double.CosPi(progress)) / 2),
            DecayCurve.Exponential => FinalFactor > 0 ? Exact.Exp(progress * Exact.Ln(FinalFactor)) : 0,
            DecayCurve.Constant => 1,
        };
}
