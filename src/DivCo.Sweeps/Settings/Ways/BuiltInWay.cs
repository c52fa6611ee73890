using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The rules for DivCo's own GANs, whose networks, losses and updates follow from a trial's settings.</summary>
internal sealed class BuiltInWay : TrainingWay
{
    public override TrialRuntime Runtime => TrialRuntime.Libtorch;

    public override string DefaultGoal => MetricNames.ImageDistance;

    public override string PictureCaption =>
        "examples of the data, beside the samples for them; click or tap a row to enlarge it below";

    public override bool MayHaveBaseline => true;

    internal override string DefaultTask => TaskKinds.ClassConditional;

    public override bool MeasuresCheckpoints => true;

    /// <remarks>BicycleGAN and DRIT show a second image to a discriminator.</remarks>
    public override int CountImagesPerCondition(TrialSpec trial) =>
        BuiltInGan.FindNearest(trial)?.Scheme is GanScheme.BicycleGan or GanScheme.Drit ? 2 : 1;

    public override bool Defines(string metric) => true;

    public override bool IsOfCheckpoint(string metric, Trial trial) =>
        metric
            is MetricNames.ImageDistance
                or MetricNames.RealismGap
                or MetricNames.FitGap
                or MetricNames.SpreadRatio
                or MetricNames.CopiedShare
                or MetricNames.Diversity
                or MetricNames.SampleVariance
        || MetricNames.IsError(metric)
        || MetricNames.IsEvaluated(metric);

    public override bool IsMeasured(string metric, IReadOnlyList<string> validated) => !MetricNames.IsReserved(metric);

    public override bool IsOfBatch(string metric, Trial trial) => MetricNames.IsLoss(metric);

    public override int FindPeriod(TrialSpec trial, IEnumerable<Metric> metrics)
    {
        var areEvaluated = metrics.Any(metric => IsEvaluated(metric.Name));
        return Math.Max(1, areEvaluated ? trial.Evaluation?.Every ?? 1 : trial.Checkpoint.Every);
    }

    public override string DescribeMetric(string metric) => KnownMetrics.Describe(metric);

    public override string[] ChooseColumns(IReadOnlyList<Trial> trials, string[] losses)
    {
        var reported = KnownMetrics.Sort(trials.SelectMany(trial => trial.Metrics.Keys));
        var gaps = reported.Intersect([MetricNames.RealismGap, MetricNames.FitGap, MetricNames.SpreadRatio]).ToList();
        var terms = KnownMetrics.DiversityTerms.Intersect(reported);

        // Until the first checkpoint, only the losses have values.
        return gaps.Count > 0
            ? [.. gaps, MetricNames.Diversity, .. losses, .. terms]
            : [.. losses, .. terms, MetricNames.Diversity];
    }

    public override string NameMethod(TrialSpec trial) => trial.DiversityLoss;

    public override string AdviseMemory(TrialSpec trial, Resources resources, int workers) =>
        "for fewer activations, set resources.activation_memory: one_shard, which keeps the weights the same; then lower trial.batch_size, "
        + "or raise trial.shards, which holds one more copy of the gradient for each doubling; for fewer weights, lower trial.model.width";

    /// <remarks>A task measures its checkpoints again after each change.</remarks>
    public override IReadOnlyList<T> ListMetricBreaks<T>(IReadOnlyList<T> changes) => [];

    public override bool AreOutdated(int version, IEnumerable<string> metrics) =>
        MetricVersion.AreOutdated(version, metrics);

    public override string[]? ListValidated(string[] ofCheckpoints) => null;

    public override Dictionary<string, double> SelectLosses(
        IReadOnlyDictionary<string, double> latest,
        Func<string, bool> isReported
    ) =>
        latest
            .Where(metric => MetricNames.IsLoss(metric.Key))
            .ToDictionary(loss => loss.Key[MetricNames.LossPrefix.Length..], loss => loss.Value);

    /// <remarks>Its shards share their weights, and take turns.</remarks>
    public override bool WantsGpuForEachShard(TrialSpec trial, Resources resources) => false;

    /// <remarks>The next hang would take an hour.</remarks>
    public override bool LeavesDirectRoute(int hangs) => hangs > 0;

    public override IEnumerable<string> ListCodeOfCheckpoint(IEnumerable<string> uploads) => [];

    public override IEnumerable<TrialSpec> ResolveImageTrials(
        SweepSpec complete,
        IEnumerable<IEnumerable<KeyValuePair<string, Value>>> drawn
    ) => drawn.Select(values => SweepDefaults.Resolve(complete, values));

    public override bool ExpectsPictures(Trial trial) => true;

    public override string AdviseUse(string address, TrialSpec? trial) =>
        trial?.Task is TaskKinds.Paired or TaskKinds.Unpaired
            ? $"generate {address} --input FOLDER"
            : $"generate {address}";

    public override string? RefuseFolder(string folder) => null;

    internal override int CountUpdates(TrialSpec trial) =>
        BuiltInGan.FindNearest(trial)?.Scheme switch
        {
            // A single update trains discriminators, encoder and generator.
            GanScheme.BicycleGan or GanScheme.Pix2Pix => 1,
            GanScheme.Drit when trial.Reconstruction == "cycle" => 2,
            // The content discriminator's updates come first. Three more follow: for the image discriminators, for the translation, and for
            // its diversity.
            GanScheme.Drit => trial.ContentUpdates + 3,
            // The discriminator's updates come first, then the generator's.
            GanScheme.Alternating or null => (trial.HasDiscriminatorUpdates ? trial.DiscriminatorUpdates : 1) + 1,
        };

    internal override bool Replaces(string path) => false;

    internal override IEnumerable<Violation> Check(SweepSpec complete, FieldValues space) =>
        [
            .. DatasetRules.Check(space),
            .. TaskRules.CheckImageValues(space),
            .. GoalRules.CheckReported(complete, space),
            .. CheckData(space),
            .. OptimizerFields.Check(space),
            .. TaskRules.Check(space),
            .. OwnNetworkFields.Check(complete, space),
        ];

    internal override IEnumerable<Violation> Warn(SweepSpec complete)
    {
        var space = new FieldValues(complete);
        if (space.Corners.DistinctBy(trial => trial.Precision == "float32").Count() > 1)
        {
            yield return new(
                "parameters.precision",
                "trials in float32 and the other trials of a server take turns on its GPUs, and take up to twice as long; use one server for each trial (--processes)"
            );
        }

        if (complete.Resources.HasPython)
        {
            yield return new(
                ClusterFields.Python,
                "is only used with trial.module; own metrics of a built-in task run in the Python of each server; remove it"
            );
        }

        if (space.Corners.Any(IgnoresInputs))
        {
            yield return new(
                space.FieldOf("lambda_l1"),
                "with 0, nothing ties a result to its input, because the discriminator of modulated_unet doesn't see inputs; use a weight above 0"
            );
        }

        if (complete.Resources.Route == SweepSpecRules.DirectRoute)
        {
            yield return new(
                "resources.route",
                "is only used with trial.module, because built-in tasks copy between the GPUs of a server anyway; remove it"
            );
        }
    }

    internal override bool MayReportUnlisted(string metric) => false;

    internal override string ChooseDefaultDataset(TrialSpec trial) =>
        trial.Task switch
        {
            TaskKinds.Paired => "edges-to-fashion",
            TaskKinds.Unpaired => "sneakers-to-boots",
            TaskKinds.Tensors => KnownDataset.Python,
            _ => "fashion-mnist",
        };

    internal override int ChooseCheckpointSteps(SweepSpec given) =>
        CheckpointSteps.FitToTrials(given, CheckpointSteps.ChooseForSamples);

    internal override bool LeavesToCheck(string path) => false;

    internal override string? DescribeUnknownParameter(string path) => null;

    internal override TrainingConfig Complete(TrainingConfig shared)
    {
        var trial = shared.Spec;
        var networks = TrainedNetworks.Of(trial);
        var named = trial.Optimizers.Keys.Union(networks.Defaults.Optimizers.Keys);
        return shared with
        {
            Terms = ObjectiveTerm.ParseAll(trial),
            Model = TrialSettings.Read<ModelConfig>(trial),
            Optimizer = OptimizerConfig.Parse(trial, networks, network: null),
            Optimizers = named
                .Where(networks.Names.Contains)
                .ToDictionary(name => name, name => OptimizerConfig.Parse(trial, networks, name)),
            Paired = trial.Task == TaskKinds.Paired ? TrialSettings.Read<PairedConfig>(trial) : null,
            Unpaired = trial.Task == TaskKinds.Unpaired ? UnpairedConfig.Parse(trial) : null,
        };
    }

    /// <summary>
    /// Returns the largest of 4, 2 and 1 shards that leaves at least 16 conditions in a shard, for any batch size that a trial
    /// can have. Smaller shards cost time and make batch statistics inaccurate.
    /// </summary>
    internal override int ChooseDefaultShards(SweepSpec spec)
    {
        const int FewestConditions = 16;
        var batches = new FieldValues(spec).ListBatchSizes();
        int[] counts = [4, 2];
        return counts.FirstOrDefault(
            shards => batches.TrueForAll(batch => batch % shards == 0 && batch / shards >= FewestConditions),
            defaultValue: 1
        );
    }

    private static bool IgnoresInputs(TrialSpec trial) =>
        trial is { Task: TaskKinds.Paired, LambdaL1: 0, Model.HasDiscriminator: false }
        && FieldConditions.IsTrainedInTurns(trial);

    private static IEnumerable<Violation> CheckData(FieldValues space)
    {
        if (space.Corners.Any(trial => trial.Task == TaskKinds.Tensors))
        {
            yield return new(
                $"trial.{PythonStepFields.Path}",
                "is missing; only your own loop can train on named tensors: name it, such as train.py:main, or pass main to divco.run"
            );
        }
    }
}
