using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The advice for keywords of Optuna, Lightning, Ray Tune, W&amp;B and others in a call of <c>divco.run</c>. Python gives it before the program
/// starts, so <c>tests/generate</c> writes these tables into the package.
/// </summary>
/// <param name="Keywords">The keywords that get this advice, besides those of <see cref="Field"/>.</param>
internal sealed record CallAdvice(string Text, params string[] Keywords)
{
    /// <summary>The advice for any call.</summary>
    public static IReadOnlyList<CallAdvice> ForAll { get; } =
    [
        new("use trials=", "max_trials", "count", "max_evals", "n_iter", "n_calls")
        {
            Field = "limits.max_trials",
            Spared = ["max_trial_count"],
        },
        new("use epochs=") { Field = "trial.epochs", Spared = ["epoch"] },
        new("use steps= or epochs=", "n_steps", "max_iters", "stop") { Field = "trial.steps", Spared = ["niter"] },
        new(
            """use goal={"val_loss": "minimize"}""",
            "direction",
            "directions",
            "mode",
            "monitor",
            "objective",
            "scoring"
        )
        {
            Field = SweepGoal.Field,
        },
        new(
            """use parameters={"lr": divco.log_uniform(1e-4, 0.1)}""",
            "param_space",
            "search_space",
            "space",
            "params",
            "param_grid",
            "hyperparameters",
            "sweep_config"
        ),
        new(
            "use method=, such as \"tpe\", \"random\" or \"grid\"",
            "sampler",
            "search_alg",
            "algo",
            "algorithm",
            "searcher"
        ),
        new("""to stop bad trials early, use early_terminate={"type": "asha"}""", "pruner", "scheduler"),
        new("""use early_terminate={"patience": 3}""", "patience", "early_stopping"),
        new("""use limits={"max_hours": 2}""", "time_budget_s")
        {
            Field = "limits.max_hours",
            Spared = ["max_duration"],
        },
        new("""use limits={"max_concurrent": 2}""", "max_concurrent")
        {
            Field = "limits.max_concurrent",
            Spared = ["parallel_trials", "parallel_trial_count"],
        },
        new("use devices=, such as \"cuda:0,1\" or \"cpu:4\"", "accelerator", "device", "gpus", "num_gpus", "use_gpu"),
        new(
            """to train each trial on several devices, use shards={"data": 4}""",
            "strategy",
            "num_nodes",
            "world_size",
            "nproc_per_node",
            "workers",
            "resources_per_trial",
            "scaling_config"
        ),
        new("use name=", "study_name", "project", "experiment_name", "run_name", "entity"),
        new(
            "use results=",
            "storage",
            "storage_path",
            "local_dir",
            "default_root_dir",
            "output_dir",
            "log_dir",
            "save_dir",
            "dir"
        ),
        new(
            "the same call resumes; see also resume=True",
            "load_if_exists",
            "ckpt_path",
            "resume_from_checkpoint",
            "restore"
        ),
        new(
            "use callback=, with one function, such as divco.WandbLogger()",
            "callbacks",
            "logger",
            "loggers",
            "report_to"
        ),
        new("use progress=", "show_progress_bar", "enable_progress_bar", "verbose"),
        new("use report_every=", "log_every_n_steps")
        {
            Field = "trial.report_every",
            Spared = ["log_every", "log_interval"],
        },
        new("use seed=", "random_state") { Field = "trial.seed", Spared = ["manual_seed"] },
        new("divco tries a step before each training; for a short training, use steps=", "fast_dev_run"),
    ];

    /// <summary>The further advice for a call with a loop.</summary>
    public static IReadOnlyList<CallAdvice> ForLoops { get; } =
    [
        new(
            "use arguments= for fixed values, and parameters= for searched ones",
            "config",
            "args",
            "kwargs",
            "hparams"
        ),
        new(
            "give your DataLoader to divco.Loop in main, or use data=",
            "train_dataloaders",
            "train_dataloader",
            "train_loader",
            "loader",
            "dataloader",
            "dataset",
            "datamodule"
        ),
        new(
            "compute your metrics in a function, and give that to divco.Loop as validate=",
            "val_dataloaders",
            "val_loader",
            "validation",
            "validation_data",
            "validate",
            "evaluation",
            "metrics"
        ),
        new(
            "give divco.Loop validate_every=",
            "validate_every",
            "val_check_interval",
            "check_val_every_n_epoch",
            "eval_steps"
        ),
        new(PythonStepFields.ClipAdvice, "gradient_clip_val", "max_grad_norm"),
        new(
            $"accumulate in your train_step, {PythonStepFields.AccumulationAdvice}",
            "accumulate_grad_batches",
            "gradient_accumulation_steps"
        ),
        new("use torch.autocast in your train_step", "amp", "fp16", "bf16", "mixed_precision"),
        new("give that to your DataLoader", "num_workers"),
        new(PythonStepFields.StartAdvice, "start_from"),
    ];

    /// <summary>The path of the field whose <see cref="SpecField.OtherNames"/> get this advice too. Null for none.</summary>
    private string? Field { get; init; }

    /// <summary>The other names of that field which a call passes on. They may be arguments of a <c>main</c> that only a worker can see.</summary>
    private string[] Spared { get; init; } = [];

    /// <summary>Returns the fields of a sweep that a call with a loop may have as keywords. The call has its own arguments for the others.</summary>
    public static IEnumerable<string> ListLoopSettings()
    {
        string[] others =
        [
            "name",
            SweepGoal.Field,
            "parameters",
            PythonStepFields.Path,
            ArgumentValue.Group,
            EpochFields.LoaderGroup,
            "task",
            "dataset",
        ];
        var names = SweepFields.All.Select(field =>
            field.Path.Split('.') switch
            {
                ["trial", .. var inTrial] => PythonStepFields.IsShared(string.Join('.', inTrial)) ? inTrial[0] : null,
                ["metadata", var name] => name,
                var parts => parts[0],
            }
        );
        return names.OfType<string>().Except(others).Order(StringComparer.Ordinal);
    }

    /// <summary>Returns all keywords that get this advice.</summary>
    public IEnumerable<string> ListKeywords()
    {
        var ofField = Field is null ? [] : SweepFields.All.Single(field => field.Path == Field).OtherNames;
        return ofField.Except(Spared).Concat(Keywords);
    }
}
