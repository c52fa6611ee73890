using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The rules for a user's step, as far as they are known without its code. A child checks the rest.</summary>
internal sealed class PythonWay : TrainingWay
{
    private const int UsualCheckpointSteps = 1000;

    public override TrialRuntime Runtime => TrialRuntime.Python;

    public override string DefaultGoal => MetricNames.RecentLoss;

    public override string PictureCaption => "the images that your validation returns";

    public override bool MayHaveBaseline => false;

    /// <remarks>A loop has no task, but the hashes of stored trials include this name.</remarks>
    internal override string DefaultTask => TaskKinds.Tensors;

    public override bool MeasuresCheckpoints => false;

    public override int CountImagesPerCondition(TrialSpec trial) => 1;

    public override bool Defines(string metric) => MetricNames.IsAuxiliary(metric);

    public override bool IsOfCheckpoint(string metric, Trial trial) => trial.ValidationMetrics.Contains(metric);

    public override bool IsMeasured(string metric, IReadOnlyList<string> validated) => validated.Contains(metric);

    public override bool IsOfBatch(string metric, Trial trial)
    {
        var isOwn = trial.Metrics.ContainsKey(metric) || !MetricNames.IsDiagnostic(metric);
        return isOwn && !Defines(metric) && !IsOfCheckpoint(metric, trial);
    }

    /// <remarks>Only the loop's code knows when it validates.</remarks>
    public override int FindPeriod(TrialSpec trial, IEnumerable<Metric> metrics) => 1;

    public override string DescribeMetric(string metric) =>
        Defines(metric) ? KnownMetrics.Describe(metric) : "a value that your code reports";

    public override string[] ChooseColumns(IReadOnlyList<Trial> trials, string[] losses)
    {
        var validated = trials.SelectMany(trial => trial.ValidationMetrics).Distinct();
        var others = trials
            .SelectMany(trial => trial.Metrics.Keys)
            .Except([MetricNames.SamplesPerS, MetricNames.SkippedUpdates]);
        return [.. validated.Order(StringComparer.Ordinal).Union(others.Order(StringComparer.Ordinal))];
    }

    public override string NameMethod(TrialSpec trial) => Path.GetFileName(UploadName.Split(trial.Module).Name);

    public override string AdviseMemory(TrialSpec trial, Resources resources, int workers)
    {
        const string Guide = "see docs/multi-gpu.md for the memory of weights, optimizers and single examples";
        const string NcclAdvice =
            "on GPUs, NCCL_MAX_CTAS=2 in the environment of divco shrinks NCCL's buffers to a quarter, and resources.route: grpc needs none";
        var least = WorkerCount.FindAsked(resources);
        var shards = Enumerable
            .Range(1, Math.Max(least, workers))
            .LastOrDefault(count => count >= least && trial.BatchSize % count == 0, WorkerCount.CountShards(trial));
        var advice = AdviseActivations(trial, shards, workers);
        var hasOwnDevices = WorkerCount.CountShards(trial) <= workers;
        var mayUseNccl = workers > 1 && hasOwnDevices && SweepSpecRules.WantsDirectRoute(resources, isOnGpus: true);
        string?[] parts = [advice, mayUseNccl ? NcclAdvice : null, Guide];
        return string.Join("; ", parts.OfType<string>());
    }

    public override IReadOnlyList<T> ListMetricBreaks<T>(IReadOnlyList<T> changes) => changes;

    /// <remarks>A loop's metrics come from its own code.</remarks>
    public override bool AreOutdated(int version, IEnumerable<string> metrics) => false;

    public override string[]? ListValidated(string[] ofCheckpoints) => ofCheckpoints;

    /// <remarks>Only the values of a loop's training have a mean.</remarks>
    public override Dictionary<string, double> SelectLosses(
        IReadOnlyDictionary<string, double> latest,
        Func<string, bool> isReported
    ) => latest.Where(metric => isReported(MetricNames.MeanPrefix + metric.Key)).ToDictionary();

    public override bool WantsGpuForEachShard(TrialSpec trial, Resources resources) =>
        WorkerCount.CountShards(trial) > 1 && WorkerCount.IsOpen(WorkerCount.OpenIfAbsent(resources));

    /// <remarks>NCCL has its own deadline.</remarks>
    public override bool LeavesDirectRoute(int hangs) => false;

    public override IEnumerable<string> ListCodeOfCheckpoint(IEnumerable<string> uploads) =>
        uploads.Where(name => Path.GetExtension(name) == UploadFields.BundleEnding);

    /// <remarks>A loop reads its data itself.</remarks>
    public override IEnumerable<TrialSpec> ResolveImageTrials(
        SweepSpec complete,
        IEnumerable<IEnumerable<KeyValuePair<string, Value>>> drawn
    ) => [];

    public override bool ExpectsPictures(Trial trial) => trial.Sample != "";

    public override string AdviseUse(string address, TrialSpec? trial) => $"export {address}";

    public override string? RefuseFolder(string folder) =>
        $"only the built-in tasks read a folder such as {folder}; {PythonStepFields.DataAdvice}";

    internal override int CountUpdates(TrialSpec trial) => 1;

    internal override bool Replaces(string path) => !PythonStepFields.IsShared(path);

    internal override IEnumerable<Violation> Check(SweepSpec complete, FieldValues space)
    {
        foreach (var (path, own) in new[] { ("task", TaskKinds.Tensors), ("dataset.name", KnownDataset.Python) })
        {
            if (space.Texts(path).FirstOrDefault(value => value != own) is { } other)
            {
                yield return new(
                    space.FieldOf(path),
                    $"{Violation.Shorten(other)} belongs to the built-in tasks, but your own loop has its own data. Remove it; {PythonStepFields.DataAdvice}"
                );
            }
        }

        // An evaluation with settings is refused by their names.
        if (complete.Trial.Evaluation?.CalculateSize() == 0)
        {
            yield return new("trial.evaluation", PythonStepFields.DescribeUnused("evaluation"));
        }

        if (complete.OnCollapse == SweepSpecRules.StopOnCollapse)
        {
            yield return new(
                "on_collapse",
                "stop belongs to the built-in tasks, because divco doesn't judge the images of your own loop. Remove it; "
                    + "to stop bad trials, return a metric from validate, and set early_terminate"
            );
        }

        if (space.Corners.Any(trial => trial.Precision == "bf16"))
        {
            yield return new(
                space.FieldOf("precision"),
                "bf16 belongs to the built-in tasks, but your own loop trains as it's written. Remove it, and use torch.autocast in the loop; "
                    + "for Lightning, set trainer={\"precision\": \"bf16-mixed\"}"
            );
        }
    }

    internal override IEnumerable<Violation> Warn(SweepSpec complete) => [];

    internal override bool MayReportUnlisted(string metric) => PythonStepFields.IsName(metric);

    /// <remarks>The hashes of stored trials include this name.</remarks>
    internal override string ChooseDefaultDataset(TrialSpec trial) => KnownDataset.Python;

    internal override int ChooseCheckpointSteps(SweepSpec given) =>
        given.EarlyTerminate is null
            ? UsualCheckpointSteps
            : CheckpointSteps.FitToTrials(given, _ => UsualCheckpointSteps);

    internal override bool LeavesToCheck(string path) => path == CheckpointSteps.Path;

    internal override string? DescribeUnknownParameter(string path) =>
        PythonStepFields.HasMeaning(path)
            ? null
            : "is not an argument of your main or your LightningModule; search one of the names in its signature, or add this one there";

    internal override TrainingConfig Complete(TrainingConfig shared) =>
        shared with
        {
            Step = PythonStepConfig.Parse(shared.Spec),
        };

    /// <remarks>With one shard, a step computes what the user's loop computes.</remarks>
    internal override int ChooseDefaultShards(SweepSpec spec) => 1;

    private static string AdviseActivations(TrialSpec trial, int shards, int workers)
    {
        const string Smaller =
            "for fewer activations, lower trial.batch_size, or let the loop call backward() on parts of its batch";
        var present = WorkerCount.CountShards(trial);
        if (present <= workers)
        {
            return Smaller;
        }

        var fewer = shards < present ? $", or set trial.shards.data: {shards}" : "";
        return $"each shard holds its own model and optimizers, so give the trial {present} devices{fewer}; {Smaller}";
    }
}
