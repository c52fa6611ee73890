using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Training.Config;

/// <summary>Adam (Kingma and Ba, 2015) with weight decay added to the gradient (L2, coupled).</summary>
public sealed record OptimizerConfig
{
    [Setting(
        "optimizer.lr",
        "Learning rate of Adam.",
        Above = 0,
        Max = 1,
        Default = 2e-4,
        Unpaired = 1e-4,
        MayChange = true,
        OtherNames = ["learning_rate", "lr_g", "g_lr", "init_lr", "base_lr"]
    )]
    public required double LearningRate { get; init; }

    [Setting(
        "optimizer.beta1",
        "Adam's decay for the mean of the gradients.",
        Min = 0,
        Below = 1,
        Default = 0.5,
        MayChange = true,
        OtherNames = ["beta_1", "adam_beta1", "b1"]
    )]
    public required double Beta1 { get; init; }

    [Setting(
        "optimizer.beta2",
        "Adam's decay for the mean of the squared gradients.",
        Min = 0,
        Below = 1,
        Default = 0.999,
        MayChange = true,
        OtherNames = ["beta_2", "adam_beta2", "b2"]
    )]
    public required double Beta2 { get; init; }

    [Setting(
        "optimizer.weight_decay",
        "Share of each weight that is added to its gradient (L2).",
        Min = 0,
        Max = 1,
        Default = 1e-4,
        Paired = 0.0,
        MayChange = true,
        OtherNames = ["wd", "l2", "weightdecay"]
    )]
    public required double WeightDecay { get; init; }

    /// <summary>Learning rate of the discriminators, as a multiple of <see cref="LearningRate"/>.</summary>
    public double DiscriminatorRate { get; init; } = 1;

    [Setting(
        "optimizer.average",
        "Decay of a running average of the generator's weights, such as 0.999. Images are made with the average; 0: with the current weights.",
        Min = 0,
        Below = 1,
        WhenAbsent = 0.0,
        OtherNames = ["ema", "ema_decay", "ema_beta"]
    )]
    public double Average { get; init; }

    public required LearningRateSchedule Schedule { get; init; }

    internal static FieldDefault DecayFromDefault => new("half of steps") { OfTrial = trial => trial.Steps / 2 };

    [Setting(
        "optimizer.lr_discriminator",
        "Learning rate of the discriminator; 0: the same as the generator's, optimizer.lr.",
        Type = typeof(double),
        Min = 0,
        Max = 1,
        WhenAbsent = 0.0,
        When = nameof(FieldConditions.TrainedInTurns),
        MayChange = true,
        OtherNames = ["lr_d", "d_lr", "lr_disc", "disc_lr", "learning_rate_d", "discriminator_lr"]
    )]
    [Setting(
        "optimizer.schedule",
        "Keep the learning rate constant, or let it fall linearly to 0 at the last step.",
        Values = ["constant", "linear"],
        Default = "constant",
        OtherNames = ["lr_schedule", "lr_policy", "lr_scheduler", "scheduler"]
    )]
    [Setting(
        "optimizer.decay_from",
        "Step from which the learning rate falls.",
        Type = typeof(int),
        Min = 0,
        Max = 10_000_000,
        DefaultFrom = nameof(DecayFromDefault),
        When = nameof(FieldConditions.LinearSchedule)
    )]
    internal static OptimizerConfig Parse(TrialSpec trial)
    {
        var optimizer = trial.Optimizer;
        var schedule =
            optimizer.Schedule == "linear"
                ? LearningRateSchedule.Linear(optimizer.DecayFrom, trial.Steps)
                : LearningRateSchedule.Constant;
        return TrialSettings.Read<OptimizerConfig>(trial) with
        {
            DiscriminatorRate = optimizer.LrDiscriminator > 0 ? optimizer.LrDiscriminator / optimizer.Lr : 1,
            Schedule = schedule,
        };
    }
}

/// <summary>The schedule of the learning rate: a factor for each step of a training.</summary>
public sealed record LearningRateSchedule
{
    private readonly int? _decayFrom;
    private readonly int _decayLength;

    private LearningRateSchedule(int? decayFrom, int decayLength) =>
        (_decayFrom, _decayLength) = (decayFrom, decayLength);

    public static LearningRateSchedule Constant { get; } = new(null, 0);

    /// <summary>
    /// Creates a schedule that keeps the full rate for a while, then decreases it linearly, step by step, to nearly 0 in the last step.
    /// </summary>
    /// <param name="decayFrom">Number of steps at the full learning rate.</param>
    /// <param name="steps">Number of steps of the whole training.</param>
    public static LearningRateSchedule Linear(int decayFrom, int steps) => new(decayFrom, steps - decayFrom);

    /// <summary>Returns the factor by which the learning rate is multiplied after this number of steps.</summary>
    /// <param name="step">Number of completed steps.</param>
    public double Factor(int step) => _decayFrom is { } from ? Linear(step, from, _decayLength) : 1;

    /// <summary>
    /// Returns 1 - max(0, time - from) / (length + 1), the formula of the published schedules. These schedules count time in passes over the data,
    /// starting at 0 (pix2pix in MSGAN, DRIT) or at 1 (BicycleGAN).
    /// </summary>
    /// <param name="from">The last time at which the factor is 1.</param>
    /// <param name="length">Time between <paramref name="from"/> and the end.</param>
    public static double Linear(int time, int from, int length) =>
        1 - (Math.Max(0, (double)time - from) / ((double)length + 1));
}
