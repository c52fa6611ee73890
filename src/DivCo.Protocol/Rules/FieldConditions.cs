using DivCo.Protocol.V1;

namespace DivCo.Protocol.Rules;

/// <summary>Conditions that several fields of a trial share, each with the error message for trials that don't use the field.</summary>
internal static class FieldConditions
{
    public static readonly FieldCondition DiversityTerm = new(
        "with an objective other than none",
        trial => trial.Objective != "none",
        "isn't used with objective: none, which has no diversity term; remove it, or choose another objective"
    );

    public static readonly FieldCondition ContrastiveTerm = new(
        "with the contrastive term: objective: divco, or lambda_contra above 0",
        HasContrastiveTerm,
        "isn't used without the contrastive term; remove it, or use objective: divco, or another objective with lambda_contra above 0"
    );

    public static readonly FieldCondition LinearSchedule = new(
        "with optimizer.schedule: linear",
        trial => trial.Optimizer?.Schedule == "linear",
        "isn't used with a constant learning rate; remove it, or use optimizer.schedule: linear"
    );

    public static readonly FieldCondition Images = new(
        "with tasks paired and unpaired",
        trial => trial.Task is Tasks.Paired or Tasks.Unpaired,
        "belongs to tasks paired and unpaired; remove it"
    );

    public static readonly FieldCondition Pairs = new(
        "with task paired",
        trial => trial.Task == Tasks.Paired,
        "belongs to task paired; remove it"
    );

    public static readonly FieldCondition ImageEncoder = new(
        "with the contrastive term and built-in networks of tasks paired and unpaired",
        trial => trial.Task is Tasks.Paired or Tasks.Unpaired && HasOurNetworks(trial) && HasContrastiveTerm(trial),
        "belongs to the contrastive term and built-in networks of tasks paired and unpaired; remove it"
    );

    public static readonly FieldCondition LatentEncoder = new(
        "if images are encoded into latents: paired with model.architecture: bicycle_gan, unpaired with reconstruction: cross_cycle",
        trial =>
            (trial.Task == Tasks.Paired && trial.Model?.Architecture != "pix2pix" && HasOurNetworks(trial))
            || (trial.Task == Tasks.Unpaired && trial.Reconstruction != "cycle"),
        "belongs to tasks that encode images into latents: paired with model.architecture: bicycle_gan, unpaired with reconstruction: cross_cycle; remove it"
    );

    public static readonly FieldCondition Evaluation = new(
        "with evaluation: {...} below trial",
        trial => trial.Evaluation is not null,
        "cannot be searched alone; write evaluation: {} below trial to have checkpoints evaluated"
    );

    public static readonly FieldCondition FeatureEvaluation = new(
        "with evaluation: {...} below trial, and features other than none",
        trial => trial.Evaluation is { Features: not "none" },
        "is only used by an evaluation with features; write evaluation: {} below trial without features: none, or remove this field"
    );

    public static readonly FieldCondition OurNetworks = new(
        "with at least one built-in network",
        HasOurNetworks,
        "isn't used if both model.generator and model.discriminator are your own networks; remove it"
    );

    /// <summary>Returns true if at least one network is built in.</summary>
    public static bool HasOurNetworks(TrialSpec trial) =>
        trial.Model is not { HasGenerator: true, HasDiscriminator: true };

    public static bool HasContrastiveTerm(TrialSpec trial) =>
        trial.Objective switch
        {
            "none" => false,
            "mode_seeking" or "latent_regression" => trial.LambdaContra > 0,
            _ => true,
        };
}
