using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Training.Config;

/// <summary>The settings of Adam (Kingma and Ba, 2015).</summary>
public sealed record OptimizerConfig
{
    [Setting(
        "optimizer.lr",
        "Learning rate of Adam.",
        Above = 0,
        Max = 1,
        DefaultFrom = nameof(RateDefault),
        MayChange = true,
        OtherNames = ["learning_rate", "lr_g", "g_lr", "init_lr", "base_lr"]
    )]
    public required double LearningRate { get; init; }

    [Setting(
        "optimizer.beta1",
        "Adam's decay for the mean of the gradients.",
        Min = 0,
        Below = 1,
        DefaultFrom = nameof(Beta1Default),
        MayChange = true,
        OtherNames = ["beta_1", "adam_beta1", "b1"]
    )]
    public required double Beta1 { get; init; }

    [Setting(
        "optimizer.beta2",
        "Adam's decay for the mean of the squared gradients.",
        Min = 0,
        Below = 1,
        DefaultFrom = nameof(Beta2Default),
        MayChange = true,
        OtherNames = ["beta_2", "adam_beta2", "b2"]
    )]
    public required double Beta2 { get; init; }

    [Setting(
        "optimizer.weight_decay",
        "Share of each weight that is added to its gradient (L2).",
        Min = 0,
        Max = 1,
        DefaultFrom = nameof(WeightDecayDefault),
        MayChange = true,
        OtherNames = ["wd", "l2", "weightdecay"]
    )]
    public required double WeightDecay { get; init; }

    /// <summary>True for AdamW (Loshchilov and Hutter, 2019), whose weight decay shrinks the weights instead of changing the gradient.</summary>
    public bool DecouplesDecay { get; init; }

    public double Epsilon { get; init; } = 1e-8;

    /// <summary>The largest allowed L2 norm of the gradient. Null if there is no limit.</summary>
    public double? ClipNorm { get; init; }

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

    /// <summary>Narrow networks learn faster with a higher rate.</summary>
    internal static FieldDefault RateDefault =>
        ByNetworks(FieldDefault.ByTask(2e-4, null, 1e-4), "0.032 / model.width, at most 0.002", model =>
            0.032 / Math.Max(16, model.Width)
        );

    internal static FieldDefault Beta1Default => ByNetworks(FieldDefault.ByTask(0.5, null, null), "0", _ => 0);

    internal static FieldDefault Beta2Default => ByNetworks(FieldDefault.ByTask(0.999, null, null), "0.99", _ => 0.99);

    internal static FieldDefault WeightDecayDefault => ByNetworks(FieldDefault.ByTask(1e-4, 0.0, null), "0", _ => 0);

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
        var optimizer = trial.Optimizer ?? new OptimizerSpec();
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

    /// <summary>Returns the share of a running average that is kept after a step. It's smaller at first, so that the initial weights fade quickly.</summary>
    /// <param name="steps">Number of steps that the average has seen, including this one.</param>
    internal static double LimitDecay(double decay, int steps) => Math.Min(decay, (1.0 + steps) / (10.0 + steps));

    /// <summary>Adds a default for the newer built-in networks to that of the papers.</summary>
    private static FieldDefault ByNetworks(FieldDefault published, string text, Func<ModelSpec, double> newer) =>
        new($"{published.Text}; projection and modulated_unet: {text}")
        {
            OfTrial = trial =>
                trial.Model is { Architecture: "projection" or "modulated_unet" } model
                    ? newer(model)
                    : published.OfTrial!(trial),
        };
}
