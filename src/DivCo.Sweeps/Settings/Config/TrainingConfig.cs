using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The settings that determine a trial's weights. They are parsed from the trial's spec once, before training. So the training itself never compares
/// names or fills in defaults. <see cref="SettingAttribute"/> declares each of them.
/// </summary>
public sealed record TrainingConfig
{
    [Setting(
        "task",
        "Task to learn: images of classes, images from paired images, or translation between two sets of unpaired images. Your own loop needs none.",
        RuleFrom = nameof(TaskRule),
        DefaultFrom = nameof(TaskDefault)
    )]
    public required string Task { get; init; }

    /// <summary>
    /// Terms added to the generator's adversarial loss to make images of one condition differ. Without these terms, the trial trains a plain
    /// conditional GAN.
    /// </summary>
    public IReadOnlyList<ObjectiveTerm> Terms { get; init; } = [];

    /// <summary>The user's own metrics, by name. Empty before <see cref="LocateFiles"/>.</summary>
    public IReadOnlyDictionary<string, ModuleFile> Metrics { get; init; } = new Dictionary<string, ModuleFile>();

    /// <summary>The user's own step. Null if the trial trains DivCo's.</summary>
    public PythonStepConfig? Step { get; init; }

    public required DatasetConfig Dataset { get; init; }

    /// <summary>The built-in task's networks. A loop has none.</summary>
    public ModelConfig Model
    {
        get => field ?? throw new InvalidOperationException("A loop has its own model.");
        init;
    }

    /// <summary>The optimizer of each built-in network that <see cref="Optimizers"/> doesn't list. A loop has none.</summary>
    public OptimizerConfig Optimizer
    {
        get => field ?? throw new InvalidOperationException("A loop has its own optimizers.");
        init;
    }

    /// <summary>The optimizers of the built-in networks that have settings of their own, by name.</summary>
    public IReadOnlyDictionary<string, OptimizerConfig> Optimizers { get; init; } =
        new Dictionary<string, OptimizerConfig>();

    [Setting(
        "batch_size",
        "Conditions per step, over all shards and workers.",
        Min = 1,
        Max = EpochFields.LargestBatch,
        DefaultFrom = nameof(BatchSizeDefault),
        OtherNames = [
            "b",
            "batch",
            "batchsize",
            "bs",
            "train_batch_size",
            "per_device_train_batch_size",
            "global_batch_size",
        ]
    )]
    public required int BatchSize { get; init; }

    [Setting(
        "negatives",
        "N: number of images with other latents that each query is compared with.",
        Min = 1,
        Max = 1024,
        Default = 10,
        When = nameof(FieldConditions.ContrastiveTerm),
        OtherNames = ["n", "num_negatives", "n_negatives", "num_negative", "num_neg", "n_neg"]
    )]
    public required int Negatives { get; init; }

    [Setting(
        "contrast_every",
        "Only one in this many conditions gets a positive and negatives, and it counts for all of them; 1: every condition, as in the paper.",
        Min = 1,
        Max = 1024,
        Default = 8,
        When = nameof(FieldConditions.ContrastiveTerm)
    )]
    public int ContrastEvery { get; init; } = 1;

    [Setting(
        "steps",
        "Training steps of batch_size conditions each. For passes over the data, set epochs instead.",
        Min = 1,
        Max = EpochFields.MostSteps,
        DefaultFrom = nameof(StepsDefault),
        OtherNames = ["num_steps", "max_steps", "total_steps", "iterations", "niter"]
    )]
    public required int Steps { get; init; }

    /// <summary>
    /// V: number of slices that the batch is divided into, so that several workers can share a step. <see cref="BatchSize"/> must be a multiple of V.
    /// </summary>
    [Setting(
        "shards.data",
        "Parts that a batch is split into; must divide batch_size. Times shards.negatives, the most workers that can share a step.",
        Min = 1,
        Max = 1024,
        DefaultFrom = nameof(DataShardsDefault)
    )]
    public required int DataShards { get; init; }

    /// <summary>K: number of parts that the negatives of each slice are divided into. <see cref="Negatives"/> must be a multiple of K.</summary>
    [Setting(
        "shards.negatives",
        "Parts that the negatives of each query are split into; must divide negatives.",
        Min = 1,
        Max = 1024,
        Default = 1,
        When = nameof(FieldConditions.ContrastiveTerm)
    )]
    public required int NegativeShards { get; init; } = 1;

    [Setting(
        SchemeChoice.Path,
        "With whole_batches, networks that mix their rows get a call for each batch of images. A new sweep gets that if it has your own networks, or batch norm and shards.negatives above 1.",
        WhenAbsent = SchemeChoice.Joined,
        When = nameof(FieldConditions.MayMixRows)
    )]
    public StepScheme Scheme { get; init; }

    [Setting(
        "threads",
        "CPU threads of each worker, as in torch.set_num_threads. A worker takes that many cores of one server, and never a GPU. The weights depend on the number.",
        Min = 1,
        Max = DeviceChoice.MaxDevices,
        WhenAbsent = 1,
        OtherNames = ["num_threads", "n_threads", "cores", "cpus", "num_cpus"]
    )]
    public int Threads { get; init; } = 1;

    [Setting(
        "cudnn_workspace_mib",
        "Most scratch memory, in MiB, that cuDNN may take for one convolution of your loop. It changes cuDNN's choice of kernels, so the weights depend on it.",
        Min = 0,
        Max = 1_000_000,
        DefaultText = "no limit",
        When = nameof(FieldConditions.OwnStep)
    )]
    public int? CudnnWorkspaceMib { get; init; }

    /// <summary>Number of steps between checkpoints. There is always a checkpoint after the last step.</summary>
    [Setting(
        CheckpointSteps.Path,
        "Steps between two checkpoints. A built-in task measures each. A loop also gets one at its validations, and only those have its metrics. In between, a trial saves its state by the clock.",
        Min = 1,
        Max = CheckpointSteps.Never,
        DefaultFrom = nameof(CheckpointEveryDefault),
        OtherNames = ["save_every", "save_steps", "checkpoint_interval"]
    )]
    public required int CheckpointEvery { get; init; }

    [Setting(
        "report_every",
        "Steps between two reports of the losses.",
        Min = 1,
        Max = 1_000_000,
        Default = 10,
        OtherNames = ["log_every", "log_interval", "logging_steps"]
    )]
    public required int ReportEvery { get; init; }

    [Setting(
        "seed",
        "Seed of all random numbers of the trial. A fixed seed may use all 64 bits.",
        Min = 0,
        Max = ParameterPath.MaxExactInteger,
        DefaultFrom = nameof(SeedDefault),
        OtherNames = ["random_seed", "manual_seed"]
    )]
    public required ulong Seed { get; init; }

    [Setting(
        "extra_code",
        "Let the discriminator also score an image with another random latent, besides the query.",
        Default = true,
        When = nameof(FieldConditions.Latents)
    )]
    public required bool ExtraCode { get; init; }

    [Setting(
        "tau",
        "Temperature of the contrastive loss. With a smaller one, the nearest negatives count more.",
        Min = 1e-6,
        Max = 1000,
        DefaultFrom = nameof(TauDefault),
        When = nameof(FieldConditions.ContrastiveTerm),
        OtherNames = ["temperature", "temp", "t"]
    )]
    public required double Tau { get; init; }

    // Above 3, hardly any latent from N(0, I) is far enough from the query, so negatives couldn't be drawn accurately.
    [Setting(
        "radius",
        "R: maximum distance between the latents of a query and of its positive. Those of negatives lie farther away.",
        Above = 0,
        Max = 3,
        Default = 0.001,
        Paired = 0.01,
        Unpaired = 0.01,
        When = nameof(FieldConditions.ContrastiveTerm),
        OtherNames = ["r", "delta"]
    )]
    public required double Radius { get; init; }

    [Setting(
        "feature_norm",
        "Scale features to length 1 before comparing them.",
        Default = true,
        When = nameof(FieldConditions.ContrastiveTerm),
        OtherNames = ["featnorm"]
    )]
    public required bool FeatureNorm { get; init; }

    [Setting(
        "contrastive_reduction",
        "Combine the contrastive losses of a step's conditions by their mean or their sum.",
        Default = "mean",
        When = nameof(FieldConditions.ContrastiveTerm)
    )]
    public required Reduction ContrastiveReduction { get; init; }

    [Setting(
        "encoder_head",
        "Project features to model.feature_dim numbers before the contrastive loss compares them.",
        Default = "projection",
        When = nameof(FieldConditions.ContrastiveHead)
    )]
    public required EncoderHead EncoderHead { get; init; }

    [Setting(
        "adversarial",
        "Form of the adversarial loss.",
        Default = "bce",
        Paired = "lsgan",
        Unpaired = "lsgan",
        OtherNames = ["gan_mode", "gan_loss", "adversarial_loss"]
    )]
    public required AdversarialForm Adversarial { get; init; }

    [Setting(
        "precision",
        "Precision of convolutions and matrix products. tf32 is PyTorch's default: float32, but faster and less precise convolutions on GPUs. bf16 is autocast, only for the built-in tasks.",
        WhenAbsent = "tf32"
    )]
    public Precision Precision { get; init; }

    [Setting(
        "r1",
        "Weight of the R1 penalty on the discriminator's gradient at real images; 0: none.",
        Min = 0,
        Max = 1_000_000,
        WhenAbsent = 0.0,
        When = nameof(FieldConditions.TrainedInTurns)
    )]
    public double R1 { get; init; }

    /// <summary>Number of discriminator updates in a step, each on its own batch. The generator is trained on the last of these batches.</summary>
    [Setting(
        "discriminator_updates",
        "Discriminator updates per step, each on its own batch.",
        Min = 1,
        Max = 100,
        WhenAbsent = 1,
        When = nameof(FieldConditions.TrainedInTurns)
    )]
    public int DiscriminatorUpdates { get; init; } = 1;

    [Setting(
        "augment",
        "Show the discriminator randomly shifted, recoloured and partly masked images; this helps if you have few images.",
        WhenAbsent = false
    )]
    public bool Augment { get; init; }

    /// <summary>Settings of the paired task. Null for other tasks.</summary>
    public PairedConfig? Paired { get; init; }

    /// <summary>Settings of the unpaired task. Null for other tasks.</summary>
    public UnpairedConfig? Unpaired { get; init; }

    /// <summary>The trial that this config was parsed from. Code that declares its own settings reads them from here.</summary>
    public TrialSpec Spec { get; init; } = new();

    /// <summary>The number of rows in one shard's batch.</summary>
    public int ShardRows => BatchSize / DataShards;

    /// <summary>The <see cref="ShardRows"/> of the training, in a config <see cref="WithoutTraining"/>. Null in a config that trains.</summary>
    public int? TrainedRows { get; private init; }

    internal static FieldRule TaskRule =>
        new FieldRule.Names(TaskKinds.ClassConditional, TaskKinds.Paired, TaskKinds.Unpaired)
        {
            Note = TaskKinds.Tensors,
        };

    internal static FieldDefault TaskDefault =>
        new("class_conditional") { OfTrial = trial => TrainingWay.Of(trial).DefaultTask };

    internal static FieldDefault BatchSizeDefault => EpochFields.BatchSizeDefault;

    internal static FieldDefault StepsDefault => EpochFields.StepsDefault;

    /// <summary>The term only acts if tau is near the distance between the features of two images. docs/scripts/README.md has the measurements.</summary>
    internal static FieldDefault TauDefault =>
        new("1; encoder vae or attribute: 0.1; generator or content: 0.01; other image-to-image networks: 0.03")
        {
            OfTrial = trial =>
                trial switch
                {
                    { Encoder: "vae" or "attribute" } => 0.1,
                    { Encoder: "generator" or "content" } => 0.01,
                    _ => BuiltInGan.FindNearest(trial)?.Task.Tau ?? 0.03,
                },
        };

    internal static FieldDefault CheckpointEveryDefault =>
        new(
            "a tenth of the steps, but at most 1000 unless samples would take over a tenth of the time; for a loop without early_terminate, 1000; for one that validates, 10000000, or never"
        )
        {
            OfSweep = spec => CheckpointSteps.Choose(spec),
        };

    internal static FieldDefault SeedDefault => new("seed of the sweep") { OfSweep = spec => spec.Seed };

    internal static FieldDefault DataShardsDefault =>
        new("1 with your own loop; else 4, 2 or 1: the most that leaves at least 16 conditions in each")
        {
            OfSweep = spec => TrainingWay.Of(spec).ChooseDefaultShards(spec),
        };

    /// <summary>Parses a trial that has all its defaults and has passed all checks. Fields that the trial doesn't use are absent.</summary>
    /// <exception cref="TrainingConfigException">A field has a value that this release doesn't know.</exception>
    public static TrainingConfig Parse(TrialSpec trial)
    {
        Choice.CheckNames(trial);
        var shared = TrialSettings.Read<TrainingConfig>(trial) with
        {
            Spec = trial,
            Dataset = DatasetConfig.Parse(trial),
        };
        return TrainingWay.Of(trial).Complete(shared);
    }

    /// <summary>Returns the config with the files of its step and of its <see cref="Metrics"/>. A training needs them.</summary>
    /// <param name="locate">Returns the path of the file that a value of one of the <see cref="UploadFields"/> names.</param>
    public TrainingConfig LocateFiles(Func<string, string> locate) =>
        Step is null
            ? this with
            {
                Metrics = ModuleFile.ParseMetrics(Spec, locate),
            }
            : this with
            {
                Step = Step with { File = locate(Spec.Module) },
            };

    /// <summary>Returns the optimizer of a built-in network, such as <see cref="TrainedNetworks.Generator"/>.</summary>
    public OptimizerConfig GetOptimizer(string network) => Optimizers.GetValueOrDefault(network, Optimizer);

    /// <summary>Returns the config for networks that only generate. They may have fewer images than a batch.</summary>
    public TrainingConfig WithoutTraining() =>
        this with
        {
            BatchSize = 1,
            DataShards = 1,
            NegativeShards = 1,
            TrainedRows = TrainedRows ?? ShardRows,
        };
}

/// <summary>A term of the generator's loss.</summary>
/// <param name="Name">Name of the objective that the term implements, such as <c>divco</c>.</param>
/// <param name="Weight">Factor of the term. A term with weight 0 is still computed and reported.</param>
public sealed record ObjectiveTerm(string Name, double Weight)
{
    internal static FieldRule ObjectiveRule =>
        new FieldRule.Names([.. Objectives.All.Select(objective => objective.Name), "none"]);

    [Setting(
        "diversity_loss",
        "Loss that should make images of one condition differ. Its weight has a default.",
        RuleFrom = nameof(ObjectiveRule),
        Default = "divco"
    )]
    internal static IReadOnlyList<ObjectiveTerm> ParseAll(TrialSpec trial) =>
        [
            .. from objective in Objectives.All
            where objective.IsIn(trial)
            select new ObjectiveTerm(objective.Name, objective.WeightIn(trial)),
        ];
}
