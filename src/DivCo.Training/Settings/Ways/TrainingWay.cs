using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Training.Settings;

/// <summary>
/// The rules and the advice in which a built-in task and a Python step differ. Shared code calls these members instead of asking which of the two it
/// has. All trials of a sweep have the same way.
/// </summary>
public abstract class TrainingWay
{
    public static TrainingWay BuiltIn { get; } = new BuiltInWay();

    public static TrainingWay Python { get; } = new PythonWay();

    public abstract TrialRuntime Runtime { get; }

    public static TrainingWay Of(TrialSpec? trial) => trial is { HasModule: true } ? Python : BuiltIn;

    public static TrainingWay Of(SweepSpec spec) =>
        spec.Parameters.ContainsKey(PythonStepFields.Path) ? Python : Of(spec.Trial);

    /// <summary>Returns the name under which the progress of a training shows a metric.</summary>
    /// <param name="others">All metrics that are shown with it. None of them gets the same name.</param>
    public virtual string ShortenName(string metric, ICollection<string> others) => metric;

    /// <summary>Returns the number of real images that a step takes for each condition.</summary>
    public abstract int CountImagesPerCondition(TrialSpec trial);

    /// <summary>Returns true for a metric of a step's method <c>measure</c>. Only the user knows whether higher values are better.</summary>
    public abstract bool IsMeasured(string metric);

    /// <summary>Describes a metric in words. Empty if the metric is unknown.</summary>
    public abstract string DescribeMetric(string metric);

    /// <summary>Returns the metrics for the columns of a table, the most important first.</summary>
    /// <param name="losses">The losses to show for a built-in task, besides its diversity terms.</param>
    public abstract string[] ChooseColumns(IEnumerable<string> reported, string[] losses);

    /// <summary>Returns a word for what a trial trains: its objective, or its step's file.</summary>
    public abstract string NameMethod(TrialSpec trial);

    /// <summary>Returns the changes with which a trial needs less memory than it did on so many workers.</summary>
    public abstract string AdviseMemory(TrialSpec trial, Resources resources, int workers);

    /// <inheritdoc cref="Tasks.UpdatesPerStep"/>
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

    /// <summary>Returns the change that would make a trial's samples vary more.</summary>
    /// <param name="isRandom">False if the generator has no latents.</param>
    internal abstract string AdviseVariety(SweepSpec spec, Trial trial, bool isRandom);
}
