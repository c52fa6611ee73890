using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>The networks and losses that <c>divco init</c> writes. docs/scripts/README.md has the sweeps that they come from.</summary>
/// <param name="Architecture">Null if the task has no choice.</param>
/// <param name="Optimizer">The fields of <c>optimizer</c>.</param>
/// <param name="Losses">Further lines of the trial, each with its comment.</param>
/// <param name="Search">Lines below <c>parameters</c>, for a first search.</param>
internal sealed record TrainingRecipe(
    string? Architecture,
    string Optimizer,
    IReadOnlyList<(string Field, string Comment)> Losses,
    IReadOnlyList<string> Search
)
{
    /// <summary>A discriminator that sees each image this often begins to memorise them.</summary>
    private const int ManyEpochs = 100;

    /// <summary>The entries of <c>optimizers</c>. Null if all networks have the same settings.</summary>
    public string? Optimizers { get; init; }

    /// <summary>Returns true if a training is long enough for its images to need augmentation.</summary>
    public static bool HasFewImages(TrainingSize size, int images) =>
        (long)size.Steps * size.Batch >= (long)ManyEpochs * images;

    /// <param name="hasFewImages">See <see cref="HasFewImages"/>.</param>
    public static TrainingRecipe Choose(string task, TrainingSize size, bool hasFewImages)
    {
        // Pairs gain from augmentation after a few epochs already.
        var isAugmented = hasFewImages || task == TaskKinds.Paired;
        var augment = (
            $"augment: {(isAugmented ? "true" : "false")}",
            "keeps the discriminator from memorising few images"
        );
        var oneImage = ("extra_code: false", "true shows the discriminator two images for each condition");

        // Without augmentation or R1, the discriminator wins after a few thousand steps. The weight scales as in Karras et al. (NeurIPS 2020).
        var weight = 0.02 * size.Image.Pixels / (32 * size.Batch);
        var penalty = ($"r1: {weight:0.###}", "without augment, this keeps the discriminator from winning");

        const string EmaDecay = "ema_decay: 0.999";
        (string, string)[] contrast =
        [
            ("diversity_loss: divco", "for a plain GAN, write none and remove the next line"),
            ("negatives: 4", "images from distant latents, which an image must differ from"),
        ];
        (string, string)[] plain =
        [
            ("diversity_loss: none", "for DivCo's contrastive loss, write divco"),
            oneImage,
            augment,
        ];
        var generatorRates = Vary("optimizers.G.lr", 0.0002, 0.004);
        var domainRate = Math.Max(2e-4, 0.008 / size.Width);
        const string Weights = "lambda_contra: {values: [0, 0.3, 1], initial: [0]}   # 0 is the baseline";
        var radii = Vary("radius", 0.1, 2);
        return task switch
        {
            TaskKinds.Paired => new(
                "modulated_unet",
                EmaDecay,
                [.. contrast, oneImage, augment, ("adversarial: hinge", "lsgan is the loss of the paper")],
                [Weights, Vary("tau", 0.01, 0.1), radii]
            ),
            TaskKinds.Unpaired => new(
                Architecture: null,
                $"lr: {domainRate}, {EmaDecay}",
                [.. contrast, augment],
                [Weights, Vary("tau", 0.003, 0.1), radii]
            )
            {
                Optimizers = $"D_content: {{lr: {domainRate / 2.5:0.########}}}",
            },
            _ when hasFewImages => new(
                "projection",
                EmaDecay,
                plain,
                [generatorRates, Vary("optimizers.D.lr", 0.0002, 0.004)]
            ),
            _ => new("projection", EmaDecay, [.. plain, penalty], [generatorRates]) { Optimizers = "D: {lr: 0.001}" },
        };
    }

    private static string Vary(string field, double min, double max) =>
        $"{field}: {{distribution: log_uniform, min: {min:0.######}, max: {max:0.######}}}";
}
