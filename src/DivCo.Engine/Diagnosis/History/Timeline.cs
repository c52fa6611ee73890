using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Diagnosis;

/// <summary>
/// The steps from which a trial's schedules, weights and averages count. They differ from those of its settings only if the trial has started from
/// another one. Checkpoints hold the timeline, so that a later stage knows what it continues.
/// </summary>
/// <param name="Steps">The step at which the trial is meant to end.</param>
/// <param name="Schedules">The schedule of each trained network.</param>
/// <param name="Starts">
/// The step at which each weight or average was new, by its name in checkpoints. It leaves out averages that count from step 0, and weights that
/// count with their network's schedule.
/// </param>
/// <param name="AdamCounts">Number of updates in the moments of each weight.</param>
public sealed record Timeline(
    int Steps,
    IReadOnlyDictionary<string, LearningRateSchedule> Schedules,
    IReadOnlyDictionary<string, int> Starts,
    IReadOnlyDictionary<string, long> AdamCounts
)
{
    /// <summary>The timeline in which everything counts as the settings say.</summary>
    public static Timeline Empty { get; } =
        new(
            Steps: 0,
            new Dictionary<string, LearningRateSchedule>(),
            new Dictionary<string, int>(),
            new Dictionary<string, long>()
        );

    /// <summary>Returns the settings of a network, with a schedule that begins where this timeline says.</summary>
    public OptimizerConfig Place(string network, OptimizerConfig settings) =>
        settings.StartAt(Schedules.GetValueOrDefault(network)?.Start ?? 0);
}
