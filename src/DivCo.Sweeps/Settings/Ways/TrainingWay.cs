using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The rules and the advice in which a built-in task and a Python step differ. Shared code calls these members instead of asking which of the two it
/// has. All trials of a sweep have the same way.
/// </summary>
public abstract class TrainingWay
{
    public static TrainingWay BuiltIn { get; } = new BuiltInWay();

    public static TrainingWay Python { get; } = new PythonWay();

    public abstract TrialRuntime Runtime { get; }

    /// <summary>The metric of a sweep that names none.</summary>
    public abstract string DefaultGoal { get; }

    /// <summary>Says what a trial's pictures show.</summary>
    public abstract string PictureCaption { get; }

    /// <summary>True if a search may have trials that match the <see cref="Baseline"/>.</summary>
    public abstract bool MayHaveBaseline { get; }

    /// <summary>The value of <c>task</c> in a trial that names none.</summary>
    internal abstract string DefaultTask { get; }

    /// <summary>
    /// True if divco computes a checkpoint's metrics from its samples. It can then compute them again, and knows what they say about a training.
    /// A loop validates itself, only once.
    /// </summary>
    public abstract bool MeasuresCheckpoints { get; }

    public static TrainingWay Of(TrialSpec? trial) => trial is { HasModule: true } ? Python : BuiltIn;

    public static TrainingWay Of(SweepSpec? spec) =>
        spec?.Parameters.ContainsKey(PythonStepFields.Path) == true ? Python : Of(spec?.Trial);

    /// <summary>Returns the number of real images that a step takes for each condition.</summary>
    public abstract int CountImagesPerCondition(TrialSpec trial);

    /// <summary>Returns true if a name has the meaning that <see cref="MetricNames"/> gives it. A loop's own names mean nothing to divco.</summary>
    public abstract bool Defines(string metric);

    /// <inheritdoc cref="MetricNames.IsEvaluated"/>
    public bool IsEvaluated(string metric) => Defines(metric) && MetricNames.IsEvaluated(metric);

    /// <summary>Returns true for divco's image distance, whose third decimal is noise.</summary>
    public bool IsImageDistance(string metric) => Defines(metric) && metric == MetricNames.ImageDistance;

    /// <summary>Returns the heading of a metric's column. Image distance has an arrow, because lower is better.</summary>
    public string NameColumn(string metric) => IsImageDistance(metric) ? "Image distance \u2193" : metric;

    /// <summary>Returns metrics in the order in which a line shows them.</summary>
    public string[] Sort(ICollection<string> metrics) =>
        [
            .. KnownMetrics.Sort(metrics.Where(Defines)),
            .. metrics.Where(name => !Defines(name)).Order(StringComparer.Ordinal),
        ];

    /// <summary>Returns true if only checkpoints have a trial's metric, so that its latest value may be that of an earlier step.</summary>
    public abstract bool IsOfCheckpoint(string metric, Trial trial);

    /// <summary>Returns true if a metric measures the weights of a checkpoint, and false if it comes from the training steps.</summary>
    /// <param name="validated">The names that a loop's validation has returned.</param>
    public abstract bool IsMeasured(string metric, IReadOnlyList<string> validated);

    /// <summary>Returns true if a trial's metric is a loss or another value of one training batch.</summary>
    public abstract bool IsOfBatch(string metric, Trial trial);

    /// <summary>Returns the number whose multiples are the steps at which a trial can get a value of these metrics.</summary>
    public abstract int FindPeriod(TrialSpec trial, IEnumerable<Metric> metrics);

    /// <summary>Describes a metric in words. Empty if the metric is unknown.</summary>
    public abstract string DescribeMetric(string metric);

    /// <summary>Returns the metrics for the columns of a table, the most important first.</summary>
    /// <param name="losses">The losses to show for a built-in task, besides its diversity terms.</param>
    public abstract string[] ChooseColumns(IReadOnlyList<Trial> trials, string[] losses);

    /// <summary>Returns a word for what a trial trains: its objective, or its step's file.</summary>
    public abstract string NameMethod(TrialSpec trial);

    /// <summary>Returns the changes with which a trial needs less memory than it did on so many workers.</summary>
    public abstract string AdviseMemory(TrialSpec trial, Resources resources, int workers);

    /// <summary>Returns those of a trial's changes of code or data across which its metrics can't be compared.</summary>
    public abstract IReadOnlyList<T> ListMetricBreaks<T>(IReadOnlyList<T> changes);

    /// <inheritdoc cref="MetricVersion.AreOutdated"/>
    public abstract bool AreOutdated(int version, IEnumerable<string> metrics);

    /// <summary>Returns the names that a trial's own validation has returned. Null if it can't have one.</summary>
    /// <param name="ofCheckpoints">The metrics that only its checkpoints have had.</param>
    public abstract string[]? ListValidated(string[] ofCheckpoints);

    /// <summary>Returns the losses among a trial's latest metrics, by their short names.</summary>
    /// <param name="isReported">Returns true for the names in the trial's last report.</param>
    public abstract Dictionary<string, double> SelectLosses(
        IReadOnlyDictionary<string, double> latest,
        Func<string, bool> isReported
    );

    /// <summary>Returns true if a trial should spread its shards over GPUs, although the user has asked for no number of workers.</summary>
    public abstract bool WantsGpuForEachShard(TrialSpec trial, Resources resources);

    /// <summary>Returns true if a trial should copy through the host after so many hangs.</summary>
    public abstract bool LeavesDirectRoute(int hangs);

    /// <summary>Returns those of a sweep's uploads without which its checkpoints can't be used.</summary>
    public abstract IEnumerable<string> ListCodeOfCheckpoint(IEnumerable<string> uploads);

    /// <summary>Returns a complete trial for each choice of searched values, for a check of the images that it would read.</summary>
    public abstract IEnumerable<TrialSpec> ResolveImageTrials(
        SweepSpec complete,
        IEnumerable<IEnumerable<KeyValuePair<string, Value>>> drawn
    );

    /// <summary>Returns true if a trial has pictures, or will surely get some.</summary>
    public abstract bool ExpectsPictures(Trial trial);

    /// <summary>Returns the command that puts a trained model to use, without the name of the program.</summary>
    public abstract string AdviseUse(string address, TrialSpec? trial);

    /// <summary>Returns the error for a folder of images in the place of a sweep file. Null if that is allowed.</summary>
    public abstract string? RefuseFolder(string folder);

    /// <inheritdoc cref="TaskKinds.UpdatesPerStep"/>
    internal abstract int CountUpdates(TrialSpec trial);

    /// <summary>Returns true if the user's code takes the place of a field below <c>trial</c>. The field then has no default.</summary>
    internal abstract bool Replaces(string path);

    /// <summary>Returns the violations of the rules that only this way has.</summary>
    internal abstract IEnumerable<Violation> Check(SweepSpec complete, FieldValues space);

    /// <summary>Returns the warnings that only this way has.</summary>
    internal abstract IEnumerable<Violation> Warn(SweepSpec complete);

    /// <summary>Returns true if trials may report a metric of this name, although no list has it.</summary>
    internal abstract bool MayReportUnlisted(string metric);

    /// <summary>Returns the value of <c>dataset.name</c> in a trial that names none.</summary>
    internal abstract string ChooseDefaultDataset(TrialSpec trial);

    /// <summary>Returns the default of <c>checkpoint.every</c> for trials that have no validation.</summary>
    internal abstract int ChooseCheckpointSteps(SweepSpec given);

    /// <summary>Returns true if the default of a field below <c>trial</c> depends on what the check of the user's code finds.</summary>
    internal abstract bool LeavesToCheck(string path);

    /// <summary>Returns the error for a searched name that is no field, if it must be meant for the user's code. Otherwise null.</summary>
    internal abstract string? DescribeUnknownParameter(string path);

    /// <summary>Adds the settings that only this way has.</summary>
    internal abstract TrainingConfig Complete(TrainingConfig shared);

    /// <summary>Returns the default of <c>shards.data</c>. It changes the weights, so it must not depend on workers or devices.</summary>
    internal abstract int ChooseDefaultShards(SweepSpec spec);
}
