using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The field <c>epochs</c>, and the facts about the data that turn it into <c>steps</c>. A command's check writes these facts below <c>loader</c>. So
/// a server can compute the steps and the batch size of any trial without its data. They are <see cref="SpecNotes"/>.
/// </summary>
[Setting(
    Path,
    "Passes over the training data, instead of steps. Each trial gets the steps for its own batch size.",
    Type = typeof(int),
    Min = 1,
    Max = MostSteps,
    DefaultText = "none; steps decides",
    OtherNames = ["num_epochs", "n_epochs", "max_epochs", "num_train_epochs", "epoch"]
)]
[Setting(
    "loader.examples",
    "Examples in one epoch. With epochs, divco counts them before the training.",
    Type = typeof(int),
    Min = 1,
    Max = int.MaxValue,
    DefaultText = "counted"
)]
[Setting(
    "loader.batch_size",
    "Batch size of your DataLoader, which counts for each shard. divco reads it from there.",
    Type = typeof(int),
    Min = 1,
    Max = 65_536,
    DefaultText = Observed,
    When = nameof(FieldConditions.OwnStep)
)]
[Setting(
    "loader.argument",
    "Name of the searched argument that becomes the batch size of your DataLoader. divco finds it by trying a second value.",
    RuleFrom = nameof(ArgumentRule),
    DefaultText = Observed,
    When = nameof(FieldConditions.OwnStep)
)]
[Setting(
    "loader.drop_last",
    "True if your DataLoader leaves out an incomplete last batch. divco reads it from there.",
    Type = typeof(bool),
    WhenAbsent = false,
    When = nameof(FieldConditions.OwnStep)
)]
[Setting(
    "loader.distributed",
    "True if the sampler of your DataLoader splits the examples among the shards. divco reads it from there.",
    Type = typeof(bool),
    WhenAbsent = false,
    When = nameof(FieldConditions.OwnStep)
)]
public static class EpochFields
{
    public const string Path = "epochs";

    public const string LoaderGroup = "loader";

    /// <summary>The limit of <c>steps</c>. A trial with epochs has that many until its rows are counted, so that no rule refuses it meanwhile.</summary>
    internal const int MostSteps = 10_000_000;

    internal const int LargestBatch = 8192;

    private const string Observed = "found by the check of your loop";
    private const int UsualSteps = 2000;
    private const int UsualBatch = 32;

    internal static FieldRule ArgumentRule =>
        new FieldRule.Text(@"^[^\x00-\x1f]{1,256}$", "the name of one of the loop's arguments");

    /// <summary>The fields whose values may have different numbers of rows.</summary>
    private static readonly string[] _choosingRows =
    [
        "task",
        PythonStepFields.Path,
        "dataset.name",
        "dataset.path",
        .. ImagePatterns.PatternFields,
        .. SplitFields.All,
    ];

    internal static FieldDefault StepsDefault =>
        new($"{UsualSteps}; with epochs: the steps of that many")
        {
            OfTrial = trial => trial.HasEpochs ? (int)Math.Min(CountSteps(trial) ?? MostSteps, MostSteps) : UsualSteps,
        };

    internal static FieldDefault BatchSizeDefault =>
        new($"{UsualBatch}; paired: 1; unpaired: 1; with a DataLoader: its batch size for each shard")
        {
            OfTrial = trial => ChooseBatchSize(trial),
        };

    /// <summary>Returns true if a sweep fixes or searches <c>epochs</c>.</summary>
    public static bool AreSet(SweepSpec spec) => spec.Trial is { HasEpochs: true } || spec.Parameters.ContainsKey(Path);

    /// <summary>Returns true if a sweep has epochs, but nobody has counted its rows.</summary>
    public static bool LackRows(SweepSpec spec) => AreSet(spec) && spec.Trial?.Loader is not { HasExamples: true };

    /// <summary>Returns true for <c>steps</c> and <c>batch_size</c> if they follow from a sweep's epochs or its DataLoader.</summary>
    public static bool IsComputed(SweepSpec spec, string path) =>
        (path == "steps" && AreSet(spec)) || (path == "batch_size" && spec.Trial?.Loader is { HasBatchSize: true });

    /// <summary>Returns the error for a sweep that reaches a server before its rows were counted.</summary>
    public static IEnumerable<Violation> CheckCounted(SweepSpec spec)
    {
        if (LackRows(spec))
        {
            yield return new(
                new FieldValues(spec).FieldOf(Path),
                "needs the number of examples in an epoch; submit the sweep from a machine that can read its data, or use steps"
            );
        }
    }

    /// <summary>Returns a fraction if the shards can't share an epoch's batches evenly. Null if the trial has no epochs, or its rows weren't counted.</summary>
    public static double? CountStepsPerEpoch(TrialSpec trial) => trial.HasEpochs ? CountStepsPerPass(trial) : null;

    /// <summary>Returns the steps of one pass over the data, even if the trial's length is given in steps. Null if its rows weren't counted.</summary>
    public static double? CountStepsPerPass(TrialSpec trial) =>
        CountSteps(trial, epochs: CountShards(trial)) / (double)CountShards(trial);

    /// <summary>Returns the steps in which a built-in task passes over so many examples.</summary>
    public static double? CountStepsPerPass(TrialSpec trial, int examples) =>
        CountStepsPerPass(new(trial) { Loader = new() { Examples = examples } });

    /// <summary>Returns the steps in which a trial completes its epochs. Null if its rows weren't counted.</summary>
    internal static long? CountSteps(TrialSpec trial) => CountSteps(trial, trial.Epochs);

    private static long? CountSteps(TrialSpec trial, long epochs)
    {
        if (trial.Loader is not { HasExamples: true } loader)
        {
            return null;
        }

        if (FindLoaderBatch(trial) is not { } size)
        {
            // divco's own order leaves out an incomplete last batch.
            var rows = (long)trial.BatchSize * TrainingWay.Of(trial).CountImagesPerCondition(trial);
            return epochs * Math.Max(1, loader.Examples / Math.Max(1, rows));
        }

        var ranks = loader.Distributed ? CountShards(trial) : 1;
        var rowsOfRank = DivideUp(loader.Examples, ranks);
        var batches = ranks * (loader.DropLast ? rowsOfRank / size : DivideUp(rowsOfRank, size));
        return Math.Max(1, DivideUp(epochs * batches, CountShards(trial)));
    }

    /// <param name="spec">A <see cref="ResolvedSpec.Complete"/> spec.</param>
    internal static IEnumerable<Violation> Check(SweepSpec spec, FieldValues space)
    {
        if (space.Corners.Any(trial => FindLoaderBatch(trial) is not null && trial.BatchSize != ChooseBatchSize(trial)))
        {
            yield return new(
                space.FieldOf("batch_size"),
                "follows from the DataLoader and the shards, which give another value; remove it"
            );
        }

        if (!AreSet(spec))
        {
            yield break;
        }

        var field = space.FieldOf(Path);
        if (space.Corners.Any(trial => !Equals(trial.Steps, StepsDefault.OfTrial!(trial))))
        {
            yield return new(
                field,
                $"{space.FieldOf("steps")} sets the length of the training too; remove one of them"
            );
        }

        if (space.Corners.Max(CountSteps) is > MostSteps and var steps)
        {
            yield return new(field, $"would take {steps} steps, but a trial has at most {MostSteps}; lower it");
        }

        foreach (var path in _choosingRows.Where(spec.Parameters.ContainsKey))
        {
            yield return new(
                field,
                $"can't be used in a search over {path}, whose values may have different numbers of examples; use steps"
            );
        }
    }

    private static int ChooseBatchSize(TrialSpec trial)
    {
        var parts = Math.Min(CountShards(trial), LargestBatch);
        return trial.Task switch
        {
            TaskKinds.Paired or TaskKinds.Unpaired => 1,
            _ when FindLoaderBatch(trial) is { } size => (int)(parts * Math.Min(size, LargestBatch / parts)),

            // Only the check shows whether the data are a DataLoader, which allows any number of shards.
            TaskKinds.Tensors => (int)(parts * DivideUp(UsualBatch, parts)),
            _ => UsualBatch,
        };
    }

    /// <summary>Returns the batch size of a trial's DataLoader. Null if it has none.</summary>
    private static long? FindLoaderBatch(TrialSpec trial)
    {
        if (trial.Loader is not { HasBatchSize: true } loader)
        {
            return null;
        }

        var searched = trial.Arguments.TryGetValue(loader.Argument, out var value)
            ? ArgumentValue.ToNumber(value)
            : null;
        return searched is >= 1 and <= int.MaxValue ? (long)searched : Math.Max(1, loader.BatchSize);
    }

    private static long CountShards(TrialSpec trial) => Math.Max(1, trial.Shards?.Data ?? 1);

    private static long DivideUp(long dividend, long divisor) => (dividend + divisor - 1) / divisor;
}
