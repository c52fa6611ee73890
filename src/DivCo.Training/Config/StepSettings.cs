using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Training.Config;

/// <summary>The weights, numbers and optimizers of an own step in one trial. The trial's values come before the step's defaults.</summary>
/// <param name="defaults">The step's own values.</param>
internal sealed class StepSettings(TrialSpec trial, TrialSpec defaults)
{
    /// <summary>Returns the weights that the trial or the step sets, by term.</summary>
    [Setting(
        "weights.NAME",
        "Weight of a term that one of your step's updates returns.",
        Type = typeof(double),
        Min = 0,
        Max = 1_000_000,
        DefaultText = "the step's own, else 1",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    public Dictionary<string, double> ListWeights() =>
        ListGiven(trial, "weights").UnionBy(defaults.Weights, weight => weight.Key).ToDictionary();

    /// <summary>Returns the numbers that a trial sets, by name. The step has its own values for the others.</summary>
    [Setting(
        "numbers.NAME",
        "Value of a number that your step declares with divco.number.",
        Type = typeof(double),
        Min = -1_000_000_000,
        Max = 1_000_000_000,
        DefaultText = "the step's own",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    public static Dictionary<string, double> ListNumbers(TrialSpec trial) => ListGiven(trial, "numbers");

    [Setting(
        "optimizers.NAME.type",
        "Optimizer of one of your step's networks. adam adds weight decay to the gradient, and adamw shrinks the weights.",
        Values = ["adam", "adamw"],
        DefaultText = "the step's own, else adam",
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.lr",
        "Learning rate of the network. optimizer.lr sets that of all networks.",
        Type = typeof(double),
        Above = 0,
        Max = 1,
        DefaultText = "the step's own, else 0.0002",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.beta1",
        "Decay for the mean of the network's gradients.",
        Type = typeof(double),
        Min = 0,
        Below = 1,
        DefaultText = "the step's own, else 0.5",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.beta2",
        "Decay for the mean of the network's squared gradients.",
        Type = typeof(double),
        Min = 0,
        Below = 1,
        DefaultText = "the step's own, else 0.999",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.epsilon",
        "Number that Adam adds to its denominator.",
        Type = typeof(double),
        Min = 1e-20,
        Max = 1,
        DefaultText = "the step's own, else 1e-8",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.weight_decay",
        "Weight decay of the network, as in PyTorch's Adam or AdamW.",
        Type = typeof(double),
        Min = 0,
        Max = 1,
        DefaultText = "the step's own, else 0",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.clip",
        "Largest L2 norm of the network's gradient over the whole batch; 0: no limit.",
        Type = typeof(double),
        Min = 0,
        Max = 1_000_000,
        DefaultText = "the step's own, else 0",
        MayChange = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.average",
        "Decay of a running average of the network's weights, such as 0.999. Samples and exports use the average; 0: none.",
        Type = typeof(double),
        Min = 0,
        Below = 1,
        DefaultText = "the step's own, else 0",
        When = nameof(FieldConditions.OwnStep)
    )]
    public OptimizerConfig GetOptimizer(string network, int start)
    {
        var group = $"optimizers.{network}";
        var clip = Get($"{group}.clip", 0.0);
        return new OptimizerConfig
        {
            DecouplesDecay = Get($"{group}.type", "adam") == "adamw",
            LearningRate = Get($"{group}.lr", 2e-4),
            Beta1 = Get($"{group}.beta1", 0.5),
            Beta2 = Get($"{group}.beta2", 0.999),
            Epsilon = Get($"{group}.epsilon", 1e-8),
            WeightDecay = Get($"{group}.weight_decay", 0.0),
            ClipNorm = clip > 0 ? clip : null,
            Average = Get($"{group}.average", 0.0),
            Schedule = GetSchedule(group, start),
        };
    }

    [Setting(
        "optimizers.NAME.warmup",
        "Steps in which the network's learning rate rises linearly to its full value.",
        Type = typeof(int),
        Min = 0,
        Max = 10_000_000,
        DefaultText = "the step's own, else 0",
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.schedule",
        "Curve along which the network's learning rate falls until the last step.",
        Values = ["constant", "linear", "cosine", "exponential"],
        DefaultText = "the step's own, else constant",
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.decay_from",
        "Step from which the network's learning rate falls.",
        Type = typeof(int),
        Min = 0,
        Max = 10_000_000,
        DefaultText = "the step's own, else the end of the warm-up",
        When = nameof(FieldConditions.OwnStep)
    )]
    [Setting(
        "optimizers.NAME.final_factor",
        "Share of the network's learning rate that is left at the end of its schedule.",
        Type = typeof(double),
        Min = 0,
        Max = 1,
        DefaultText = "the step's own, else 0; exponential: 0.01",
        When = nameof(FieldConditions.OwnStep)
    )]
    private LearningRateSchedule GetSchedule(string group, int start)
    {
        var curve = Choice.Parse<DecayCurve>(Get($"{group}.schedule", "constant"));
        var warmup = Get($"{group}.warmup", 0);

        // The schedule counts from the network's first update.
        var decayFrom = Get($"{group}.decay_from", start + warmup) - start;
        return new LearningRateSchedule(curve, decayFrom, trial.Steps - start)
        {
            Warmup = warmup,
            FinalFactor = Get($"{group}.final_factor", curve == DecayCurve.Exponential ? 0.01 : 0),
        };
    }

    /// <summary>Returns the values that a trial sets below weights or numbers, by name.</summary>
    private static Dictionary<string, double> ListGiven(TrialSpec trial, string section) =>
        (
            from field in ParameterPath.In(trial)
            let path = StepFields.Shorthands.GetValueOrDefault(field, field)
            let value = path.StartsWith($"{section}.", StringComparison.Ordinal)
                ? ParameterPath.Get(trial, field)
                : null
            where value is not null
            select KeyValuePair.Create(path[(section.Length + 1)..], (double)value)
        ).ToDictionary();

    private T Get<T>(string path, T otherwise)
    {
        var shorthands =
            from pair in StepFields.Shorthands
            where pair.Value == path || pair.Value == ParameterPath.Declared(path)
            select ParameterPath.Get(trial, pair.Key);
        var value = ParameterPath.Get(trial, path) ?? shorthands.FirstOrDefault() ?? ParameterPath.Get(defaults, path);
        return value is T given ? given : otherwise;
    }
}
