using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>A value of <c>diversity_loss</c>. It adds a setting for the weight of its loss term, and a metric.</summary>
/// <param name="Name">Value of <c>diversity_loss</c> in a sweep file.</param>
public sealed record Objective(string Name)
{
    /// <summary>Path of the setting for the term's weight.</summary>
    public required string Weight { get; init; }

    /// <summary>One sentence on the weight and its term.</summary>
    public required string WeightHelp { get; init; }

    /// <summary>Names of the weight in papers and other tools. See <see cref="SpecField.OtherNames"/>.</summary>
    public string[] OtherNames { get; init; } = [];

    /// <summary>Default of the weight in trials that name this objective.</summary>
    public double Default { get; init; } = 1;

    /// <inheritdoc cref="SettingAttribute.Paired"/>
    public object? Paired { get; init; }

    /// <inheritdoc cref="SettingAttribute.Unpaired"/>
    public object? Unpaired { get; init; }

    /// <summary>Name of the metric that reports the term's value, without its weight.</summary>
    public required string Metric { get; init; }

    public required string MetricHelp { get; init; }

    /// <summary>True if the term compares images of two independent latents of a condition.</summary>
    public bool ComparesCodes { get; init; }

    /// <summary>True if the term needs a network that estimates latents from images.</summary>
    public bool EstimatesLatents { get; init; }

    /// <summary>Returns true if a trial has the term: it names the objective, even with weight 0, or gives the term a positive weight.</summary>
    public bool IsIn(TrialSpec trial) =>
        trial.DiversityLoss == Name || (trial.DiversityLoss != "none" && WeightIn(trial) > 0);

    public double WeightIn(TrialSpec trial) => (double?)ParameterPath.Get(trial, Weight) ?? 0;

    /// <summary>Returns the setting for the weight. It has no default in trials of other objectives, so their hashes don't depend on it.</summary>
    public SpecField ToField()
    {
        var byTask = FieldDefault.ByTask(Default, Paired, Unpaired);
        return new(Weight, new FieldRule.Range(0, 1_000_000), WeightHelp)
        {
            Type = typeof(double),
            Default = new($"with diversity_loss: {Name}, {byTask.Text}; else none")
            {
                OfTrial = trial => trial.DiversityLoss == Name ? Convert.ToDouble(byTask.OfTrial!(trial)) : null,
            },
            When = FieldConditions.DiversityTerm,
            OtherNames = OtherNames,
        };
    }
}
