using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>Conditions under which a trial uses a field, each with the error message for trials that don't use the field.</summary>
internal static class FieldConditions
{
    public static readonly FieldCondition DiversityTerm = new(
        "with a diversity_loss other than none",
        trial => trial.DiversityLoss != "none",
        "isn't used with diversity_loss: none, which has no diversity loss; remove it, or choose another diversity_loss"
    );

    public static readonly FieldCondition ContrastiveTerm = new(
        "with the contrastive loss: diversity_loss: divco, or lambda_contra above 0",
        HasContrastiveTerm,
        "isn't used without the contrastive loss; remove it, or use diversity_loss: divco, or another diversity_loss with lambda_contra above 0"
    );

    public static readonly FieldCondition OwnStep = new(
        "with your own loop",
        trial => trial.HasModule,
        "belongs to your own loop; remove it, or name your loop in trial.module"
    );

    public static readonly FieldCondition OwnNetwork = new(
        "with model.generator or model.discriminator",
        OwnNetworkFields.AreSet,
        "belongs to your own networks; remove it, or name one in model.generator or model.discriminator"
    );

    public static readonly FieldCondition OwnGenerator = new(
        "with model.generator",
        trial => trial.Model is { HasGenerator: true },
        "belongs to your own generator; remove it, or name one in model.generator"
    );

    public static readonly FieldCondition OwnLosses = new(
        "with model.losses",
        trial => trial.Model is { HasLosses: true },
        "belongs to your own loss terms; remove it, or name their class in model.losses"
    );

    public static readonly FieldCondition MayMixRows = new(
        "with your own networks, or with model.norm: batch",
        trial => OwnNetworkFields.AreSet(trial) || trial.Model?.Norm == "batch",
        "belongs to your own networks and to model.norm: batch; remove it"
    );

    public static readonly FieldCondition OwnCode = new(
        "with your own loop or networks",
        trial => OwnStep.Holds(trial) || OwnNetworkFields.AreSet(trial),
        "belongs to your own loop or networks; remove it, or name them in trial.module, or in model.generator and model.discriminator"
    );

    public static readonly FieldCondition BuiltInNetwork = new(
        "with a built-in network",
        trial => trial.Model is not { HasGenerator: true, HasDiscriminator: true },
        "belongs to the built-in networks; remove it, and set the parameters of your constructors below trial.arguments"
    );

    public static readonly FieldCondition Latents = new(
        "with model.latent_dim above 0",
        trial => trial.Model is not { HasLatentDim: true, LatentDim: 0 },
        "isn't used with model.latent_dim: 0, because a condition then has only one image; remove it"
    );

    public static readonly FieldCondition FallingRate = new(
        "with a schedule other than constant",
        OptimizerFields.MayDecay,
        "isn't used with a constant learning rate; remove it, or use optimizer.schedule: linear, cosine or exponential"
    );

    public static readonly FieldCondition Images = new(
        "with tasks paired and unpaired",
        trial => trial.Task is TaskKinds.Paired or TaskKinds.Unpaired,
        "belongs to tasks paired and unpaired; remove it"
    );

    public static readonly FieldCondition Pairs = new(
        "with task paired",
        trial => trial.Task == TaskKinds.Paired,
        "belongs to task paired; remove it"
    );

    public static readonly FieldCondition PairInputs = Pairs with
    {
        Error =
            "belongs to task paired; task unpaired translates in both directions, so both domains have model.channels: remove it",
    };

    public static readonly FieldCondition Resized = new(
        "without dataset.crop: random",
        trial => trial.Dataset?.Crop != "random",
        "can't be used with dataset.crop: random, which never resizes images; remove it"
    );

    public static readonly FieldCondition ImageEncoder = new(
        "with the contrastive loss of bicycle_gan, pix2pix and task: unpaired",
        trial =>
            trial.Task is TaskKinds.Paired or TaskKinds.Unpaired
            && !IsTrainedInTurns(trial)
            && HasContrastiveTerm(trial),
        "belongs to the contrastive loss of bicycle_gan, pix2pix and task: unpaired; remove it"
    );

    public static readonly FieldCondition LatentEncoder = new(
        "if images are encoded into latents: paired with model.architecture: bicycle_gan, unpaired with reconstruction: cross_cycle",
        trial => IsBicycleGan(trial) || IsCrossCycle(trial),
        "belongs to tasks that encode images into latents: paired with model.architecture: bicycle_gan, unpaired with reconstruction: cross_cycle; remove it"
    );

    public static readonly FieldCondition Evaluation = new(
        "with evaluation: {...} below trial",
        trial => trial.Evaluation is not null,
        "cannot be searched alone; write evaluation: {} below trial to have checkpoints evaluated"
    );

    public static readonly FieldCondition ContrastiveHead = new(
        "with task: class_conditional and the contrastive loss",
        trial => trial.Task == TaskKinds.ClassConditional && HasContrastiveTerm(trial),
        "belongs to the contrastive loss of task: class_conditional; remove it"
    );

    public static readonly FieldCondition Classes = new(
        "with task: class_conditional",
        trial => trial.Task == TaskKinds.ClassConditional,
        "belongs to task: class_conditional; remove it"
    );

    public static readonly FieldCondition BuiltInNetworkOfClasses = new(
        "with task: class_conditional and a built-in network",
        trial =>
            trial is { Task: TaskKinds.ClassConditional, Model: not { HasGenerator: true, HasDiscriminator: true } },
        "belongs to task: class_conditional and its built-in networks; remove it"
    );

    public static readonly FieldCondition BuiltInDiscriminatorOfClasses = new(
        "with task: class_conditional and the built-in discriminator",
        trial => trial is { Task: TaskKinds.ClassConditional, Model: not { HasDiscriminator: true } },
        "belongs to task: class_conditional and its built-in discriminator; remove it"
    );

    public static readonly FieldCondition TrainedInTurns = new(
        "with task: class_conditional, or with modulated_unet of task: paired",
        IsTrainedInTurns,
        "belongs to task: class_conditional, or to modulated_unet of task: paired; remove it"
    );

    public static readonly FieldCondition ChoiceOfNetworks = new(
        "with tasks class_conditional and paired",
        trial => BuiltInGan.FindDefault(trial.Task)?.Architecture is not null,
        "belongs to tasks class_conditional and paired; remove it"
    );

    public static readonly FieldCondition Domains = new(
        "with task: unpaired",
        trial => trial.Task == TaskKinds.Unpaired,
        "belongs to task: unpaired; remove it"
    );

    public static readonly FieldCondition CrossCycle = new(
        "with task: unpaired and reconstruction: cross_cycle",
        IsCrossCycle,
        "belongs to task: unpaired with reconstruction: cross_cycle; remove it"
    );

    /// <summary>An unknown objective counts as contrastive, so that a typo in its name causes only one error.</summary>
    public static bool HasContrastiveTerm(TrialSpec trial) =>
        trial.DiversityLoss != "none"
        && (
            trial.DiversityLoss == "divco"
            || trial.LambdaContra > 0
            || Objectives.All.All(objective => objective.Name != trial.DiversityLoss)
        );

    public static bool IsPix2Pix(TrialSpec trial) => BuiltInGan.FindNearest(trial)?.Scheme == GanScheme.Pix2Pix;

    public static bool IsBicycleGan(TrialSpec trial) => BuiltInGan.FindNearest(trial)?.Scheme == GanScheme.BicycleGan;

    public static bool IsCrossCycle(TrialSpec trial) =>
        trial.Task == TaskKinds.Unpaired && trial.Reconstruction != "cycle";

    /// <summary>Returns true if the trial updates the discriminator and the generator alternately.</summary>
    public static bool IsTrainedInTurns(TrialSpec trial) =>
        BuiltInGan.FindNearest(trial)?.Scheme == GanScheme.Alternating;
}
