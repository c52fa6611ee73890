using DivCo.Protocol.V1;

namespace DivCo.Protocol.Rules;

/// <summary>
/// Fields of <c>task: class_conditional</c>. Some also apply to trials of <c>task: paired</c> with the user's own networks, because such trials are
/// trained in the same way.
/// </summary>
internal static class ClassConditionalFields
{
    private static readonly FieldCondition _head = new(
        "with task: class_conditional and the contrastive term",
        trial => trial.Task == Tasks.ClassConditional && FieldConditions.HasContrastiveTerm(trial),
        "belongs to the contrastive term of task: class_conditional; remove it"
    );

    private static readonly FieldCondition _task = new(
        "with the built-in networks of task: class_conditional",
        trial => trial.Task == Tasks.ClassConditional && FieldConditions.HasOurNetworks(trial),
        "belongs to the built-in networks of task: class_conditional; other tasks and your own networks have fixed norms: remove it"
    );

    private static readonly FieldCondition _classes = new(
        "with task: class_conditional",
        trial => trial.Task == Tasks.ClassConditional,
        "belongs to task: class_conditional; remove it"
    );

    private static readonly FieldCondition _exportable = new(
        "with tasks class_conditional and paired",
        trial => trial.Task is Tasks.ClassConditional or Tasks.Paired,
        "belongs to tasks class_conditional and paired; remove it"
    );

    private static readonly FieldCondition _networks = new(
        "with task: class_conditional, or with your own networks",
        IsTrainedInTurns,
        "belongs to task: class_conditional, or to your own networks; remove it"
    );

    private static readonly FieldCondition _encoder = new(
        "with the contrastive term of task: class_conditional, or of your own networks",
        trial => IsTrainedInTurns(trial) && FieldConditions.HasContrastiveTerm(trial),
        "belongs to the contrastive term of task: class_conditional, or of your own networks; remove it"
    );

    private static readonly FieldCondition _exported = new(
        "with your own networks",
        trial => trial.Model is { HasGenerator: true } or { HasDiscriminator: true },
        "belongs to your own networks, model.generator and model.discriminator; remove it"
    );

    private static readonly FieldCondition _discriminator = new(
        "with the built-in discriminator of task: class_conditional",
        trial => trial.Task == Tasks.ClassConditional && trial.Model is not { HasDiscriminator: true },
        "belongs to the built-in discriminator of task: class_conditional, and yours has its own norms; remove it"
    );

    public static readonly IReadOnlyList<SpecField> Rows =
    [
        new(
            "model.generator",
            new FieldRule.Path(),
            "File of your own generator, exported from PyTorch: absolute, or relative to the sweep file. docs/networks.md shows how to export it."
        )
        {
            When = _exportable,
            Decides = true,
        },
        new(
            "model.discriminator",
            new FieldRule.Path(),
            "File of your own discriminator, exported from PyTorch: absolute, or relative to the sweep file."
        )
        {
            When = _exportable,
            Decides = true,
        },
        new(
            "model.encoder",
            new FieldRule.Path(),
            "File of your own network whose features the contrastive term compares, instead of the discriminator's: absolute, or relative to the sweep file. It's never trained."
        )
        {
            When = _encoder,
        },
        new(
            "model.initial",
            new FieldRule.Names("file", "drawn"),
            "Initial weights of your own networks: those in their files, or random ones of the same mean and spread, drawn for each seed."
        )
        {
            Default = FieldDefault.WhenAbsent("file"),
            When = _exported,
        },
        new(
            "optimizer.lr_discriminator",
            new FieldRule.Range(0, 1),
            "Learning rate of the discriminator; 0: the same as the generator's, optimizer.lr."
        )
        {
            MayChange = true,
            Default = FieldDefault.WhenAbsent(0.0),
            When = _networks,
            OtherNames = ["lr_d", "d_lr", "lr_disc", "disc_lr", "learning_rate_d", "discriminator_lr"],
        },
        new(
            "discriminator_updates",
            new FieldRule.Range(1, 100),
            "Discriminator updates per step, each on its own batch."
        )
        {
            Default = FieldDefault.WhenAbsent(1),
            When = _networks,
        },
        new(
            "r1",
            new FieldRule.Range(0, 1_000_000),
            "Weight of the R1 penalty on the discriminator's gradient at real images; 0: none."
        )
        {
            MayChange = true,
            Default = FieldDefault.WhenAbsent(0.0),
            When = _networks,
        },
        new(
            "augment",
            new FieldRule.Truth(),
            "Show the discriminator randomly shifted, recoloured and partly masked images; this helps if you have few images."
        )
        {
            Default = FieldDefault.WhenAbsent(false),
            When = _classes,
        },
        new(
            "model.spectral_norm",
            new FieldRule.Truth(),
            "Divide the discriminator's weights by their largest singular value."
        )
        {
            Default = FieldDefault.WhenAbsent(false),
            When = _discriminator,
        },
        new(
            "model.norm",
            new FieldRule.Names("batch", "instance", "none"),
            "Normalisation between the layers of the networks."
        )
        {
            Default = "batch",
            When = _task,
            OtherNames = ["normalization", "norm_layer"],
        },
        new(
            "encoder_head",
            new FieldRule.Names("projection", "none"),
            "Project features to model.feature_dim numbers before the contrastive term compares them."
        )
        {
            Default = "projection",
            When = _head,
        },
        new("model.feature_dim", new FieldRule.Range(1, 4096), "Number of features per image in the contrastive term.")
        {
            Default = 128,
            When = _head,
        },
    ];

    /// <summary>Returns true if the trial updates the discriminator and the generator alternately.</summary>
    private static bool IsTrainedInTurns(TrialSpec trial) =>
        trial.Task == Tasks.ClassConditional || (trial.Task == Tasks.Paired && !FieldConditions.HasOurNetworks(trial));
}
