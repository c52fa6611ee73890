using DivCo.Protocol.V1;
using static DivCo.Protocol.Rules.FieldDefault;

namespace DivCo.Protocol.Rules;

/// <summary>
/// Fields of a trial, one row each. A new field needs a line in <c>trial.proto</c>, a row here or in its task's file, a property of the
/// trainer's <c>TrainingConfig</c>, and code that uses it. Its default must be <see cref="WhenAbsent"/>, so that trials of earlier releases
/// keep their hash.
/// </summary>
public static class TrialFields
{
    // Each field comes after the fields that it depends on. Otherwise, the order is that of the documentation.
    private static readonly SpecField[] _ofSeveralTasks =
    [
        new(
            "task",
            new FieldRule.Names(Tasks.ClassConditional, Tasks.Paired, Tasks.Unpaired),
            "Task to learn: images of classes, images from paired images, or translation between two sets of unpaired images."
        )
        {
            Default = Tasks.ClassConditional,
            Decides = true,
        },
        new(
            "objective",
            new FieldRule.Names("divco", "mode_seeking", "latent_regression", "none"),
            "Loss that should make images of one condition differ. Its weight has a default."
        )
        {
            Default = "divco",
            Decides = true,
        },
        new("lambda_contra", new FieldRule.Range(0, 1_000_000), "Weight of the contrastive term, introduced by DivCo.")
        {
            MayChange = true,
            Default = new("1 with objective: divco (paired: 0.3), else none")
            {
                OfTrial = trial =>
                    trial.Objective == "divco"
                        ? trial.Task == Tasks.Paired
                            ? 0.3
                            : 1.0
                        : null,
            },
            When = FieldConditions.DiversityTerm,
            Decides = true,
        },
        new(
            "lambda_ms",
            new FieldRule.Range(0, 1_000_000),
            "Weight of the mode-seeking term, the distance between images divided by the distance between their latents."
        )
        {
            MayChange = true,
            Default = new("1 with objective: mode_seeking, else none")
            {
                OfTrial = trial => trial.Objective == "mode_seeking" ? 1.0 : null,
            },
            When = FieldConditions.DiversityTerm,
        },
        new(
            "lambda_z",
            new FieldRule.Range(0, 1_000_000),
            "Weight of the latent regression term, the error of the latent that is recovered from an image."
        )
        {
            MayChange = true,
            Default = new("0.5 with objective: latent_regression (unpaired: 10), else none")
            {
                OfTrial = trial =>
                    trial.Objective == "latent_regression"
                        ? trial.Task == Tasks.Unpaired
                            ? 10.0
                            : 0.5
                        : null,
            },
            When = FieldConditions.DiversityTerm,
        },
        new(
            "tau",
            new FieldRule.Range(1e-6, 1000),
            "Temperature of the contrastive term. With a smaller one, the nearest negatives count more."
        )
        {
            MayChange = true,
            Default = ByTask(1.0, paired: 0.1),
            When = FieldConditions.ContrastiveTerm,
            OtherNames = ["temperature"],
        },
        // Above 3, hardly any latent from N(0, I) is far enough from the query, so negatives couldn't be drawn accurately.
        new(
            "radius",
            new FieldRule.Range(0, 3, AboveMin: true),
            "R: maximum distance between the latents of a query and of its positive. Those of negatives lie farther away."
        )
        {
            MayChange = true,
            Default = ByTask(0.001, paired: 0.01, unpaired: 0.01),
            When = FieldConditions.ContrastiveTerm,
        },
        new(
            "negatives",
            new FieldRule.Range(1, 1024),
            "N: number of images with other latents that each query is compared with."
        )
        {
            Default = 10,
            When = FieldConditions.ContrastiveTerm,
            OtherNames = ["num_negatives", "n_negatives"],
        },
        new(
            "contrast_every",
            new FieldRule.Range(1, 1024),
            "Only one in this many conditions gets a positive and negatives, and it counts for all of them; 1: every condition, as in the paper."
        )
        {
            Default = new FieldDefault("8; with shards.negatives above 1: 1")
            {
                OfTrial = trial => trial.Shards.Negatives > 1 ? 1 : 8,
            },
            When = FieldConditions.ContrastiveTerm,
        },
        new("feature_norm", new FieldRule.Truth(), "Scale features to length 1 before comparing them.")
        {
            Default = true,
            When = FieldConditions.ContrastiveTerm,
        },
        new(
            "contrastive_reduction",
            new FieldRule.Names("mean", "sum"),
            "Combine the contrastive losses of a step's conditions by their mean or their sum."
        )
        {
            Default = "mean",
            When = FieldConditions.ContrastiveTerm,
        },
        new(
            "extra_code",
            new FieldRule.Truth(),
            "Let the discriminator also judge an image with another random latent, besides the query."
        )
        {
            Default = true,
            When = FieldConditions.ContrastiveTerm,
        },
        new(
            "encoder",
            new FieldRule.Names("generator", "vae", "content", "attribute"),
            "Network whose features the contrastive term compares; paired: generator or vae, unpaired: content or attribute."
        )
        {
            Default = new FieldDefault("vae, pix2pix: generator; unpaired: content")
            {
                OfTrial = trial =>
                    trial.Task == Tasks.Unpaired ? "content"
                    : PairedFields.IsPix2Pix(trial) ? "generator"
                    : "vae",
            },
            When = FieldConditions.ImageEncoder,
        },
        new(
            "lambda_l1",
            new FieldRule.Range(0, 1_000_000),
            "Weight of the L1 distance between an image and its target (paired) or its reconstruction (unpaired)."
        )
        {
            MayChange = true,
            Default = 10.0,
            When = FieldConditions.Images,
            OtherNames = ["l1_weight"],
        },
        new(
            "lambda_kl",
            new FieldRule.Range(0, 1_000_000),
            "Weight of the divergence between encoded latents and the normal distribution."
        )
        {
            MayChange = true,
            Default = 0.01,
            When = FieldConditions.LatentEncoder,
            OtherNames = ["kl_weight"],
        },
        new("adversarial", new FieldRule.Names("bce", "hinge", "lsgan"), "Form of the adversarial loss.")
        {
            Default = ByTask("bce", paired: "lsgan", unpaired: "lsgan"),
            OtherNames = ["gan_mode", "gan_loss", "adversarial_loss"],
        },
        new(
            "seed",
            new FieldRule.Range(0, ParameterPath.MaxExactInteger),
            "Seed of all random numbers of the trial. A fixed seed may use all 64 bits."
        )
        {
            Default = new("seed of the sweep") { OfSweep = spec => spec.Seed },
            OtherNames = ["random_seed", "manual_seed"],
        },
        new(
            "steps",
            new FieldRule.Range(1, 10_000_000),
            "Training steps of batch_size conditions each; an epoch is the number of images divided by batch_size."
        )
        {
            MayChange = true,
            Default = 2000,
            Decides = true,
            OtherNames =
            [
                "epochs",
                "num_epochs",
                "n_epochs",
                "max_epochs",
                "epoch",
                "num_steps",
                "max_steps",
                "total_steps",
                "iterations",
                "niter",
            ],
        },
        new(
            "origin",
            new FieldRule.Text("^(?!)$", "left out: divco add --from and method: pbt set it"),
            "SHA-256 of the checkpoint state that the trial continued from. Without it, the trial started at step 0."
        )
        {
            Default = new("none"),
        },
        new("batch_size", new FieldRule.Range(1, 8192), "Conditions per step, over all shards and workers.")
        {
            Default = ByTask(32, paired: 1, unpaired: 1),
            OtherNames =
            [
                "batch",
                "batchsize",
                "bs",
                "train_batch_size",
                "per_device_train_batch_size",
                "global_batch_size",
            ],
        },
        new(
            "shards.data",
            new FieldRule.Range(1, 1024),
            "Parts that a batch is split into, and so the most workers that can share a step; must divide batch_size."
        )
        {
            Default = new("4, 2 or 1: the most that leaves at least 16 conditions in each")
            {
                OfSweep = spec => DataShards(spec),
            },
        },
        new(
            "shards.negatives",
            new FieldRule.Range(1, 1024),
            "Parts that the negatives of each query are split into; must divide negatives."
        )
        {
            Decides = true,
            Default = 1,
            When = FieldConditions.ContrastiveTerm,
        },
        new(
            "precision",
            new FieldRule.Names("float32", "tf32", "bf16"),
            "Precision of convolutions and matrix products. tf32 and bf16 are faster on GPUs that support them, and give other weights."
        )
        {
            Default = WhenAbsent("float32"),
        },
        new("report_every", new FieldRule.Range(1, 1_000_000), "Steps between two reports of the losses.")
        {
            Default = 10,
            OtherNames = ["log_every", "log_interval", "logging_steps"],
        },
        new(
            "dataset.name",
            new FieldRule.Names([.. KnownDataset.Names(_ => true)]),
            "Data set to train on; image-folder means your own images."
        )
        {
            Default = ByTask("fashion-mnist", paired: "edges-to-fashion", unpaired: "sneakers-to-boots"),
            OtherNames = ["data", "dataset", "dataset_name"],
        },
        new(
            "dataset.path",
            new FieldRule.Path(),
            "Folder of the images for image-folder: absolute, relative to the sweep file, or relative to DIVCO_DATA. Other machines look for it below their own DIVCO_DATA."
        )
        {
            OtherNames = ["data_dir", "dataroot", "data_path", "data_root"],
        },
        new(
            "dataset.load_size",
            new FieldRule.Range(32, 1024),
            "Size that images of an image-folder are resized to before model.image_size is cropped from them."
        )
        {
            Default = new("model.image_size; paired and unpaired: 9/8 of it") { OfSweep = KnownDataset.LoadSize },
        },
        new("dataset.flip", new FieldRule.Truth(), "Mirror training images at random, each with probability 1/2.")
        {
            Default = new("false; image-folder of paired and unpaired: true") { OfSweep = KnownDataset.Flip },
        },
        new(
            "dataset.crop",
            new FieldRule.Names("center", "none"),
            "Use the middle square of each image of an image-folder, or squeeze the whole image into a square."
        )
        {
            Default = new("center if images differ in size, else none"),
        },
        new(
            "dataset.direction",
            new FieldRule.Names("AtoB", "BtoA"),
            "Which image of a pair is the input. AtoB: the left one, or the one in folder A; BtoA: the other one."
        )
        {
            Default = WhenAbsent("AtoB"),
            When = FieldConditions.Pairs,
            OtherNames = ["direction", "which_direction"],
        },
        new(
            "dataset.subfolders",
            new FieldRule.Truth(),
            "Include images in subfolders of a class's folder, for image-folder."
        )
        {
            Default = WhenAbsent(false),
            OtherNames = ["recursive"],
        },
        new("model.image_size", new FieldRule.Numbers(32, 64, 128, 256), "Height and width of the images.")
        {
            Default = 32,
            OtherNames = ["img_size", "resolution", "crop_size", "fine_size"],
        },
        new("model.channels", new FieldRule.Numbers(1, 3), "1 for grey images, 3 for colour.")
        {
            Default = new("3 for cifar-10 and image-folder, else 1") { OfSweep = KnownDataset.Channels },
        },
        new(
            "model.width",
            new FieldRule.Range(1, 1024),
            "Channels of the first layers, which all other layers scale with."
        )
        {
            Default = ByTask(128, paired: 64, unpaired: 64),
            When = FieldConditions.OurNetworks,
            OtherNames = ["ngf", "ndf", "base_channels", "hidden_size", "hidden_dim", "num_filters", "base_width"],
        },
        new(
            "model.latent_dim",
            new FieldRule.Range(0, 4096),
            "Number of random inputs for each image; 0 for pix2pix and for your own generators without a latent."
        )
        {
            Default = new("100; paired and unpaired: 8; pix2pix with objective: none: 0")
            {
                OfTrial = trial =>
                    PairedFields.IsPix2Pix(trial) && trial.Objective == "none" ? 0
                    : trial.Task is Tasks.Paired or Tasks.Unpaired ? 8
                    : 100,
            },
            OtherNames = ["latent_size", "z_dim", "nz", "noise_dim", "latent_channels"],
        },
        new("optimizer.lr", new FieldRule.Range(0, 1, AboveMin: true), "Learning rate of Adam.")
        {
            MayChange = true,
            Default = ByTask(2e-4, unpaired: 1e-4),
            OtherNames = ["learning_rate", "lr_g", "g_lr", "init_lr", "base_lr"],
        },
        new(
            "optimizer.average",
            new FieldRule.Range(0, 1, BelowMax: true),
            "Decay of a running average of the generator's weights, such as 0.999. Images are made with the average; 0: with the current weights."
        )
        {
            Default = WhenAbsent(0.0),
            OtherNames = ["ema", "ema_decay", "ema_beta"],
        },
        new("optimizer.beta1", new FieldRule.Range(0, 1, BelowMax: true), "Adam's decay for the mean of the gradients.")
        {
            MayChange = true,
            Default = 0.5,
            OtherNames = ["beta_1", "adam_beta1", "b1"],
        },
        new(
            "optimizer.beta2",
            new FieldRule.Range(0, 1, BelowMax: true),
            "Adam's decay for the mean of the squared gradients."
        )
        {
            MayChange = true,
            Default = 0.999,
            OtherNames = ["beta_2", "adam_beta2", "b2"],
        },
        new(
            "optimizer.weight_decay",
            new FieldRule.Range(0, 1),
            "Share of each weight that is added to its gradient (L2)."
        )
        {
            MayChange = true,
            Default = ByTask(1e-4, paired: 0.0),
            OtherNames = ["wd", "l2", "weightdecay"],
        },
        new(
            "optimizer.schedule",
            new FieldRule.Names("constant", "linear"),
            "Keep the learning rate constant, or let it fall linearly to 0 at the last step."
        )
        {
            Default = "constant",
            Decides = true,
            OtherNames = ["lr_schedule", "lr_policy", "lr_scheduler", "scheduler"],
        },
        new("optimizer.decay_from", new FieldRule.Range(0, 10_000_000), "Step from which the learning rate falls.")
        {
            Default = new("half of steps") { OfTrial = trial => trial.Steps / 2 },
            When = FieldConditions.LinearSchedule,
        },
        new(
            "checkpoint.every",
            new FieldRule.Range(1, 10_000_000),
            "Steps between two checkpoints, each with a picture of samples."
        )
        {
            Default = 200,
            Decides = true,
            OtherNames = ["save_every", "save_steps", "checkpoint_interval"],
        },
        new("checkpoint.keep_last", new FieldRule.Range(1, 1000), "Newest checkpoints to keep.") { Default = 2 },
        new(
            "checkpoint.keep_best",
            new FieldRule.Range(0, 1000),
            "Number of best checkpoints by the sweep's metric to keep besides the newest."
        )
        {
            Default = 1,
        },
        new(
            "evaluation.every",
            new FieldRule.Range(1, 10_000_000),
            "Steps between two evaluations; a multiple of checkpoint.every."
        )
        {
            Default = new("checkpoint.every") { OfTrial = trial => trial.Checkpoint.Every },
            When = FieldConditions.Evaluation,
        },
        new(
            "evaluation.samples",
            new FieldRule.Range(100, 50_000),
            "Number of images that are generated and compared with the test images."
        )
        {
            Default = 2000,
            When = FieldConditions.Evaluation,
        },
        // The lower limit is the number of images that the generator makes in one call. Above the upper limit, messages between ranks would
        // become too long.
        new(
            "evaluation.images_per_step",
            new FieldRule.Range(50, 5000),
            "Maximum number of images that are generated and analysed between two steps, over all workers."
        )
        {
            Default = 100,
            When = FieldConditions.Evaluation,
        },
        new(
            "evaluation.features",
            NetworkFields.EvaluationRule("classifier", "none"),
            "Features to compare images by: those of a classifier that is first trained on the data set, or of an exported network (relative to the sweep file). With none, only metrics of pixels are computed."
        )
        {
            Default = WhenAbsent("classifier"),
            When = FieldConditions.Evaluation,
        },
        new(
            "evaluation.perceptual",
            NetworkFields.EvaluationRule("classifier"),
            "Network for perceptual_diversity: the classifier, or an exported network such as LPIPS (relative to the sweep file)."
        )
        {
            Default = WhenAbsent("classifier"),
            When = FieldConditions.FeatureEvaluation,
        },
    ];

    /// <summary>All fields of a trial, in the order of the documentation.</summary>
    public static IReadOnlyList<SpecField> All { get; } =
    [.. _ofSeveralTasks, .. ClassConditionalFields.Rows, .. PairedFields.Rows, .. UnpairedFields.Rows];

    private static readonly Dictionary<string, SpecField> _byPath = All.ToDictionary(field => field.Path);

    /// <summary>Returns the field with this path below <c>trial</c>.</summary>
    public static SpecField Get(string path) => _byPath[path];

    /// <summary>
    /// Returns the default number of data shards: the largest of 4, 2 and 1 that leaves at least 16 conditions in a shard, for
    /// any batch size that the search can draw. Smaller shards cost time and make batch statistics inaccurate.
    /// </summary>
    private static int DataShards(SweepSpec spec)
    {
        const int FewestConditions = 16;
        var batches = new FieldValues(spec).Integers("batch_size").ToList();
        return
            Array.Find((int[])[4, 2], shards =>
                batches.TrueForAll(batch => batch % shards == 0 && batch / shards >= FewestConditions)
            )
                is > 0
                    and var most
            ? most
            : 1;
    }
}
