using DivCo.Api.V1;
using DivCo.Formats;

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

    /// <summary>Returns the default of <c>shards.data</c>. It changes the weights, so it must not depend on workers or devices.</summary>
    internal abstract int ChooseDefaultShards(SweepSpec spec);
}
