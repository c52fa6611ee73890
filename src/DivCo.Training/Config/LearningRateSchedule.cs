using DivCo.Protocol.Search;

namespace DivCo.Training.Config;

/// <summary>The schedule of the learning rate: a factor for each step of a training.</summary>
/// <param name="DecayFrom">Number of steps before the rate starts to fall.</param>
/// <param name="End">Number of steps after which the factor would reach <see cref="FinalFactor"/>.</param>
public sealed record LearningRateSchedule(DecayCurve Curve, int DecayFrom, int End)
{
    public static LearningRateSchedule Constant { get; } = new(DecayCurve.Constant, 0, 0);

    /// <summary>Number of steps in which the factor rises linearly. The last of them has the full rate.</summary>
    public int Warmup { get; init; }

    public double FinalFactor { get; init; }

    /// <summary>Creates the schedule that pix2pix, BicycleGAN and DRIT publish: 1 - max(0, step - decayFrom) / (steps - decayFrom + 1).</summary>
    public static LearningRateSchedule Linear(int decayFrom, int steps) => new(DecayCurve.Linear, decayFrom, steps + 1);

    /// <summary>Returns the factor by which the learning rate is multiplied. It has the same bits on all machines.</summary>
    /// <param name="step">Number of completed steps.</param>
    public double Factor(int step)
    {
        var rise = step < Warmup ? (step + 1.0) / Warmup : 1;
        return step > DecayFrom ? rise * Decay((double)(step - DecayFrom) / Math.Max(1, End - DecayFrom)) : rise;
    }

    /// <param name="progress">From 0 to 1.</param>
    private double Decay(double progress) =>
        Curve switch
        {
            DecayCurve.Linear => FinalFactor + ((1 - FinalFactor) * (1 - progress)),
            DecayCurve.Cosine => FinalFactor + ((1 - FinalFactor) * (1 + double.CosPi(progress)) / 2),
            DecayCurve.Exponential => FinalFactor > 0 ? Exact.Exp(progress * Exact.Ln(FinalFactor)) : 0,
            _ => 1,
        };
}
