using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// Fields of a sweep except its trial, one row each. A new field needs a line in <c>sweep.proto</c>, a row here, and code that uses it. A
/// default may depend on the rows before it.
/// </summary>
public static class SweepFields
{
    /// <summary>
    /// Start of the path for each field of a searched parameter. <c>&lt;path&gt;</c> stands for the parameter's own path, such as <c>tau</c>.
    /// </summary>
    public const string Parameter = "parameters.<path>";

    /// <summary>The ways to write a goal, for error messages.</summary>
    public const string GoalForms = "goal: NAME, goal: [NAME, NAME] or goal: {NAME: maximize}";

    internal static readonly MessagePaths Paths = new(SweepSpec.Descriptor);

    internal static readonly SpecField Name = new(
        "metadata.name",
        new FieldRule.Text(
            $"^[a-z0-9][a-z0-9-]{{0,{SweepId.MaxNameLength - 1}}}$",
            $"1 to {SweepId.MaxNameLength} of a-z, 0-9 and -, beginning with a letter or digit"
        ),
        "Name of the sweep. Its id starts with it."
    );

    private static readonly IReadOnlyList<SpecField> _ofMetadata =
    [
        Name,
        new(
            "metadata.tags",
            new FieldRule.Other("a list of words"),
            "Words to find the sweep by, with divco list --tag."
        ),
        new("metadata.note", new FieldRule.Other("a string"), "Your notes on the sweep."),
    ];

    private static readonly SpecField _goal = new(
        SweepGoal.Field,
        new FieldRule.Names([.. KnownMetrics.All]) { Others = "the name of your own metric or loss" },
        "Metric that ranks trials and checkpoints. List up to 4 to optimise them together: [coverage, density]. Your own metric needs its direction, minimize or maximize: {psnr: maximize}."
    )
    {
        Default = new(
            $"{MetricNames.ImageDistance}; {MetricNames.RecentLoss} for your own loop with one optimizer, a loss and no validation; any other search needs a goal"
        ),
        OtherNames = ["metric"],
    };

    internal static readonly IReadOnlyList<SpecField> Own =
    [
        new(
            "seed",
            new FieldRule.Range(0, ulong.MaxValue),
            "Seed of the search. Trials without a seed of their own use it too."
        )
        {
            Default = new("0") { OfSweep = _ => 0UL },
        },
        new(
            "method",
            new FieldRule.Names([.. SearchMethods.All.Select(method => method.Name)]),
            "Search method: auto, gp and tpe learn from results, quasi_random spreads trials evenly, random draws them, grid tries every combination."
        )
        {
            Default = SearchMethods.Auto,
        },
        new(
            "limits.max_trials",
            new FieldRule.Range(1, SweepLimits.MaxTrials),
            "Maximum number of trials that the search chooses."
        )
        {
            Default = new("10; with a grid, all combinations; 1 if nothing is searched")
            {
                OfSweep = spec =>
                    (int)
                        Math.Min(
                            int.MaxValue,
                            spec switch
                            {
                                { Method: SweepSpecRules.GridMethod } => GridSize.Compute(spec),
                                { Parameters.Count: 0 } => 1,
                                _ => 10,
                            }
                        ),
            },
            OtherNames = ["run_cap", "num_trials", "n_trials", "num_samples", "max_runs", "max_trial_count"],
        },
        // With a higher default, trials would only wait for devices.
        new(
            "limits.max_concurrent",
            new FieldRule.Range(1, SweepLimits.MaxConcurrent),
            "Maximum number of trials that train at the same time."
        )
        {
            Default = 8,
            OtherNames = ["parallel_trials", "parallel_trial_count", "n_jobs", "max_concurrent_trials"],
        },
        new(
            "limits.max_failed",
            new FieldRule.Range(0, SweepLimits.MaxTrials),
            "Number of failed trials that the sweep tolerates; one more ends it. Trials that have diverged don't count, nor those that run out of memory while others have trained."
        )
        {
            Default = 3,
        },
        new(
            "limits.max_hours",
            new FieldRule.Range(0, SweepLimits.MaxHours, AboveMin: true),
            "Maximum duration of the sweep in hours. Then its trials stop, each with a checkpoint."
        )
        {
            Default = new("none: as long as it takes"),
            OtherNames = ["timeout", "time_budget", "max_time", "max_duration"],
        },
        new(
            "limits.max_trial_hours",
            new FieldRule.Range(0, SweepLimits.MaxHours, AboveMin: true),
            "Maximum training time of each trial in hours. Then it stops with a checkpoint, and counts with its last value."
        )
        {
            Default = new("none: as long as its steps take"),
        },
        new(
            "limits.target",
            new FieldRule.Range(-1e7, 1e7),
            "No new trials start once a trial has ended with this value of the metric, or a better one."
        )
        {
            Default = new("none"),
        },
        new(
            "limits.max_stagnation_trials",
            new FieldRule.Range(1, SweepLimits.MaxTrials),
            "No new trials start once this many trials after the best one have ended without a better value."
        )
        {
            Default = new("none"),
        },
        new(
            "resources.workers",
            new FieldRule.CountOrRange(SweepLimits.MaxWorkers),
            "Devices that train one trial together. With a range such as [1, 4], it takes as many as are free or within its owner's share. The weights don't depend on the number."
        )
        {
            Default = new(
                "a GPU for each shard of a loop; otherwise from 1 to all devices in divco run, and 1 on a cluster"
            ),
            OtherNames = ["gpus", "gpu", "num_gpus", "ngpus", "devices", "world_size"],
        },
        new(
            "resources.activation_memory",
            new FieldRule.Names(SweepSpecRules.AllShards, SweepSpecRules.OneShard),
            "In a built-in task, keep the activations of all shards of a worker, or only of one at a time. The latter needs less memory and more time, and gives the same weights."
        )
        {
            Default = SweepSpecRules.AllShards,
        },
        new(
            "resources.dataloader_workers",
            new FieldRule.Range(0, 64),
            "The num_workers for a Dataset that you give without a DataLoader. As in PyTorch, random transforms depend on it, so a trial keeps its first number."
        )
        {
            Default = new("0; for an IterableDataset: 1"),
            OtherNames = ["num_workers", "dataloader_num_workers", "loader_workers"],
        },
        new(
            "resources.route",
            new FieldRule.Names(SweepSpecRules.GrpcRoute, SweepSpecRules.DirectRoute),
            "Exchange the gradients of your loop through the servers, or directly with NCCL (gloo on CPUs). Both give the same weights. With grpc, a built-in task copies between GPUs through the host."
        )
        {
            Default = new("direct on the GPUs of one machine, else grpc"),
        },
        new(
            "resources.priority",
            new FieldRule.Range(-SweepLimits.MaxPriority, SweepLimits.MaxPriority),
            "Trials with a higher priority get devices first. Others pause for them, and lose no step."
        )
        {
            Default = new("0"),
        },
        new(
            ClusterFields.Groups,
            ClusterFields.GroupsRule,
            "Worker groups of a cluster in which trials may train; divco devices lists them. All workers of a trial are in one group."
        )
        {
            Default = new("any"),
            OtherNames = ["group", "pool", "partition", "accelerator_type", "gpu_type"],
        },
        new(
            ClusterFields.Python,
            ClusterFields.PythonRule,
            "Python that runs your loop on a cluster, in an environment on a volume that the workers mount."
        )
        {
            Default = new("that of each server"),
            OtherNames = ["runtime_env", "conda", "venv"],
        },
        new(
            "on_collapse",
            new FieldRule.Names(SweepSpecRules.ReportCollapse, SweepSpecRules.StopOnCollapse),
            "Response to a built-in task whose images have become nearly identical: report it, or stop the trial."
        )
        {
            Default = SweepSpecRules.ReportCollapse,
        },
        new(
            "early_terminate.type",
            new FieldRule.Names([.. StoppingRules.All.Select(rule => rule.Name)]),
            "Rule that ends trials early: asha pauses all but the best share at certain steps, median stops trials that are worse than half of the others."
        )
        {
            Default = new("asha with early_terminate: {...}, unless that has patience; else none")
            {
                OfSweep = spec => StoppingRules.ComparesTrials(spec) ? "asha" : null,
            },
        },
        new(
            "early_terminate.min_steps",
            new FieldRule.Range(1, 10_000_000),
            "Steps before a trial can be stopped early."
        )
        {
            Default = new("a ninth of the shortest trial's steps; none for patience"),
        },
        new("early_terminate.eta", new FieldRule.Range(2, 10), "One in this many trials continues at a rung of asha.")
        {
            Default = new("3 with a type") { OfSweep = spec => StoppingRules.ComparesTrials(spec) ? 3 : null },
        },
        new(
            "early_terminate.patience",
            new FieldRule.Range(1, 1_000_000),
            "A trial ends once this many of its validations in a row have no better value of the goal's first metric. Without a validation of its own, its checkpoints count."
        )
        {
            Default = new("none"),
        },
        new(
            "early_terminate.min_delta",
            new FieldRule.Range(0, 1e7),
            "With patience, a value only counts as better if it beats the best one by more than this."
        )
        {
            Default = new("0"),
        },
        new(
            "confirm",
            new FieldRule.Truth(),
            $"After the search, trains the winner and its rival with {TrialCount.Seeds} new seeds each, and tests whether the winner is really better. The rival is the baseline, or else the runner-up."
        )
        {
            Default = new("false"),
        },
        new(
            "order",
            new FieldRule.Names(SweepSpecRules.LogicalOrder),
            "With logical, each trial knows the results of a fixed set of earlier ones, so the sweep is the same on any number of devices."
        )
        {
            Default = new("none: each trial knows all results that exist when it's chosen"),
        },
    ];

    private static readonly IReadOnlyList<SpecField> _ofParameter =
    [
        new(
            $"{Parameter}.values",
            new FieldRule.Other($"a list of at most {SweepLimits.MaxValues} values that the field allows"),
            "Values to try. A grid needs them. A list alone, as in tau: [0.1, 1], is short for this."
        ),
        new(
            $"{Parameter}.distribution",
            new FieldRule.Names([.. Distributions.All]),
            "Distribution of the values between min and max. The logarithmic ones draw each power of ten equally often."
        ),
        new($"{Parameter}.min", new FieldRule.Other("a number that the field allows"), "Smallest value to draw."),
        new($"{Parameter}.max", new FieldRule.Other("a number that the field allows"), "Largest value to draw."),
        new(
            $"{Parameter}.step",
            new FieldRule.Other("a number above 0 and at most max - min"),
            "Distance between possible values, starting at min, with uniform and int_uniform."
        ),
        new(
            $"{Parameter}.initial",
            new FieldRule.Other("a list of values that the search can draw"),
            "Known good values. The first trials get them in this order, and the search learns from them."
        ),
    ];

    /// <summary>
    /// All fields of a sweep file by their path below <c>spec</c>, in the order of the documentation. The paths of metadata fields begin with
    /// <c>metadata</c>.
    /// </summary>
    public static IReadOnlyList<SpecField> All { get; } =
    [
        .. _ofMetadata,
        _goal,
        .. Own,
        .. _ofParameter,
        .. TrialFields.OfUsers.Select(field => field with { Path = $"trial.{field.Path}" }),
    ];

    /// <summary>
    /// Finds the field that a user means by an unknown name. That may be its name in other tools (<c>learning_rate</c>), or its own name
    /// in the wrong group (<c>lr</c>). Null if no field has the name, or several do.
    /// </summary>
    public static SpecField? FindByOtherName(string name)
    {
        var plain = Simplify(name);

        // The optimizers of single networks repeat names such as lr.
        var candidates = All.Where(field =>
            field.Path.Split('.') is not ["trial", "optimizers" or LossSettings.Group, _, ..]
        );
        return All.FirstOrDefault(field => field.OtherNames.Contains(plain))
            ?? (
                candidates.Where(field => field.Path.EndsWith($".{plain}", StringComparison.Ordinal)).ToList()
                    is [var only]
                    ? only
                    : null
            );
    }

    /// <summary>Replaces another name inside a path: optimizers.G.eps becomes optimizers.G.epsilon. Null if that gives no field.</summary>
    public static string? CorrectOtherName(string path)
    {
        var parts = path.Split('.');
        var plain = Array.ConvertAll(parts, Simplify);
        return (
            from field in All
            let place = Array.FindIndex(plain, part => field.OtherNames.Contains(part))
            where place >= 0
            let name = field.Path.Split('.').Last(part => part != ParameterPath.AnyName)
            let meant = string.Join('.', [.. parts[..place], name, .. parts[(place + 1)..]])
            let inTrial = parts is ["trial", _, ..] ? meant["trial.".Length..] : meant
            where meant == field.Path || ParameterPath.Find(inTrial) is not null
            select meant
        ).FirstOrDefault();
    }

    /// <summary>Returns advice for an unknown name that no single field stands for. Null for other names.</summary>
    /// <param name="name">The name with its groups, as far as they are known.</param>
    public static string? FindAdvice(string name) =>
        name.Split('.') switch
        {
            [.., "lr_discriminator" or "lr_d" or "d_lr" or "lr_disc" or "disc_lr" or "discriminator_lr"] =>
                "the learning rate of the discriminator is optimizers.D.lr",
            [.., "model", "encoder" or "initial"] =>
                "only model.generator and model.discriminator can be your own, in C#; for other networks, copy one of the scripts in Python in docs/from-a-loop.md",
            ["", "metric" or "metrics"] or ["trial", "metric" or SweepGoal.Field] =>
                $"to rank trials, write {GoalForms} below spec; your own modules belong in trial.metrics",
            ["trial", "validation"] =>
                "did you mean dataset.validation, a share of a folder's images? A loop validates with divco.Loop(..., validate=)",
            [.., "lambda_identity" or "lambda_idt"] =>
                "the built-in tasks have no identity loss; add it to a copy of a script in docs/from-a-loop.md",
            [.., var last] when last.Contains("accum", StringComparison.Ordinal) =>
                $"a loop accumulates by itself, {PythonStepFields.AccumulationAdvice}, and Lightning takes trainer={{\"accumulate_grad_batches\": N}}. "
                    + "For a built-in task, raise trial.shards.data, and set resources.activation_memory: one_shard",
            [.., var last] when Simplify(last) is "lambda_gan" or "lambda_gan2" or "lambda_adv" =>
                "the adversarial loss of a built-in task has the weight 1; change the other weights, such as lambda_contra",
            _ => AdviseStep(name),
        };

    /// <summary>Spells an option, a symbol or its LaTeX like a field: <c>--lambda-L1</c>, <c>λ_L1</c> and <c>\lambda_{L1}</c> become <c>lambda_l1</c>.</summary>
    private static string Simplify(string name)
    {
        var plain = name.Trim('-').Replace('-', '_').ToLowerInvariant();
        return string.Concat(plain.Select(Spell));

        static string Spell(char letter) =>
            letter switch
            {
                'β' => "beta",
                'δ' => "delta",
                'λ' => "lambda",
                'τ' => "tau",
                '\\' or '{' or '}' or '$' => "",
                _ => $"{letter}",
            };
    }

    /// <summary>Returns advice for a name that asks for something that only a user's own step can do. Null for other names.</summary>
    private static string? AdviseStep(string name) =>
        name.Split('.')
            .Any(part => part is "gradient_penalty" or "lambda_gp" or "reverse_generator" or "reverse_discriminator")
            ? "for other losses or more networks, write a loop, as docs/loops.md shows"
            : null;

    /// <summary>Lists the keys of a group. If there are too many for one line, returns the command that lists them.</summary>
    /// <param name="group">Path of the group below <c>spec</c>. Empty for <c>spec</c> itself.</param>
    public static string ListKeys(IReadOnlyCollection<string> keys, string group) =>
        keys.Count <= 12
            ? string.Join(", ", keys)
            : $"those that 'divco explain{(group.Length > 0 ? " " + group : "")}' lists";

    /// <summary>Returns the direction of a metric. If none is set, returns the one in which the metric improves, or null for an own metric.</summary>
    public static string? FindDirection(SweepSpec spec, Metric metric) =>
        metric.Name switch
        {
            _ when metric.HasDirection => metric.Direction,
            var name when OwnMetricRules.NamesIn(spec).Contains(name) || !TrainingWay.Of(spec).Defines(name) => null,
            var name when MetricNames.IsMaximized(name) => SweepSpecRules.Maximize,
            _ => SweepSpecRules.Minimize,
        };
}
