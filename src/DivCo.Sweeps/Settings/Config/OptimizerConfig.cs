using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings of a built-in network's optimizer, Adam (Kingma and Ba, 2015).</summary>
public sealed record OptimizerConfig
{
    [Setting(
        "optimizer.lr",
        "Learning rate of Adam, for all networks.",
        Above = 0,
        Max = 1,
        DefaultFrom = nameof(RateDefault),
        OtherNames = ["learning_rate", "lr_g", "g_lr", "init_lr", "base_lr"]
    )]
    public required double LearningRate { get; init; }

    [Setting(
        "optimizer.beta1",
        "Adam's decay for the mean of the gradients.",
        Min = 0,
        Below = 1,
        DefaultFrom = nameof(Beta1Default),
        OtherNames = ["beta_1", "adam_beta1", "b1"]
    )]
    public required double Beta1 { get; init; }

    [Setting(
        "optimizer.beta2",
        "Adam's decay for the mean of the squared gradients.",
        Min = 0,
        Below = 1,
        DefaultFrom = nameof(Beta2Default),
        OtherNames = ["beta_2", "adam_beta2", "b2"]
    )]
    public required double Beta2 { get; init; }

    [Setting(
        "optimizer.weight_decay",
        "Weight decay, as in PyTorch's Adam or AdamW.",
        Min = 0,
        Max = 1,
        DefaultFrom = nameof(WeightDecayDefault),
        OtherNames = ["wd", "l2", "weightdecay"]
    )]
    public required double WeightDecay { get; init; }

    /// <summary>True for AdamW (Loshchilov and Hutter, 2019), whose weight decay shrinks the weights instead of changing the gradient.</summary>
    public bool DecouplesDecay { get; init; }

    [Setting(
        "optimizer.epsilon",
        "Number that Adam adds to its denominator.",
        Min = 1e-20,
        Max = 1,
        WhenAbsent = 1e-8,
        OtherNames = ["eps", "adam_epsilon"]
    )]
    public double Epsilon { get; init; } = 1e-8;

    /// <summary>The largest allowed L2 norm of the network's gradient. Null if there is no limit.</summary>
    [Setting(
        "optimizer.max_grad_norm",
        "Largest L2 norm of each network's gradient over the whole batch; 0: no limit.",
        Min = 0,
        Max = 1_000_000,
        DefaultText = "0; D_content: 5",
        OtherNames = ["clip", "grad_clip", "gradient_clip_val", "clip_grad_norm"]
    )]
    public double? MaxGradNorm { get; init; }

    [Setting(
        "optimizer.ema_decay",
        "Decay of a running average of the weights, such as 0.999. Samples and exports use the average; 0: the current weights.",
        Min = 0,
        Below = 1,
        WhenAbsent = 0.0,
        OtherNames = ["ema", "average", "ema_beta"]
    )]
    public double EmaDecay { get; init; }

    /// <summary>The factors of the learning rate.</summary>
    public required LearningRateSchedule Schedule { get; init; }

    /// <summary>Narrow networks learn faster with a higher rate. The networks of task unpaired have rates of their own.</summary>
    internal static FieldDefault RateDefault =>
        ByNetworks(
            new("0.0002; unpaired: 0.0001, and 0.00004 for D_content")
            {
                OfTrial = trial => trial.Task == TaskKinds.Unpaired ? null : 2e-4,
            },
            "0.032 / model.width, at most 0.002",
            model => 0.032 / Math.Max(16, model.Width)
        );

    internal static FieldDefault Beta1Default => ByNetworks(FieldDefault.ByTask(0.5, null, null), "0", _ => 0);

    internal static FieldDefault Beta2Default => ByNetworks(FieldDefault.ByTask(0.999, null, null), "0.99", _ => 0.99);

    internal static FieldDefault WeightDecayDefault => ByNetworks(FieldDefault.ByTask(1e-4, 0.0, null), "0", _ => 0);

    /// <summary>Returns the settings of one network of a trial.</summary>
    /// <param name="network">Null for the settings of networks that have none of their own.</param>
    [Setting(
        "optimizer.type",
        "Optimizer of all networks. adam adds weight decay to the gradient, and adamw shrinks the weights.",
        Values = ["adam", "adamw"],
        WhenAbsent = "adam"
    )]
    internal static OptimizerConfig Parse(TrialSpec trial, TrainedNetworks networks, string? network)
    {
        var maxGradNorm = Get("max_grad_norm", 0.0);
        return new OptimizerConfig
        {
            DecouplesDecay = Get("type", "adam") == "adamw",
            LearningRate = Get("lr", 2e-4),
            Beta1 = Get("beta1", 0.5),
            Beta2 = Get("beta2", 0.999),
            Epsilon = Get("epsilon", 1e-8),
            WeightDecay = Get("weight_decay", 0.0),
            MaxGradNorm = maxGradNorm > 0 ? maxGradNorm : null,
            EmaDecay = Get("ema_decay", 0.0),
            Schedule = LearningRateSchedule.Parse(trial, networks, network),
        };

        T Get<T>(string field, T otherwise) => networks.Get(trial, network, field, otherwise);
    }

    /// <summary>Returns the share of a running average that is kept after a step. It's smaller at first, so that the initial weights fade quickly.</summary>
    /// <param name="steps">Number of steps that the average has seen, including this one.</param>
    public static double LimitDecay(double decay, int steps) => Math.Min(decay, (1.0 + steps) / (10.0 + steps));

    /// <summary>Returns the learning rate after a number of completed steps.</summary>
    public double GetRate(int step) => LearningRate * Schedule.Factor(step - Schedule.Start);

    /// <summary>Returns these settings for weights that are new at a step.</summary>
    public OptimizerConfig StartAt(int step) => this with { Schedule = Schedule.StartAt(step) };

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
