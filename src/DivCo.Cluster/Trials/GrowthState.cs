using DivCo.Protocol;

namespace DivCo.Cluster.Trials;

/// <summary>The decisions of <see cref="TrialGrowth"/> in a trial's current run, and the times that they rest on.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record GrowthState
{
    /// <summary>The number of workers that the trial wants. 0 before its first choice.</summary>
    public int Workers { get; init; }

    /// <summary>Completes a sentence that starts with the trial. Null if the trial has never had a choice.</summary>
    public string? Reason { get; init; }

    /// <summary>The last time of a step for each number of workers, the fewest first.</summary>
    public IReadOnlyList<StepTime> Times { get; init; } = [];

    /// <summary>True if the trial stays at its minimum, because it has failed with more workers.</summary>
    public bool IsOver { get; init; }

    /// <summary>Returns the reason with the measured times. Null if there is no reason.</summary>
    internal string? Describe() => Times.Count == 0 ? Reason : $"{Reason} (a step took {string.Join(", ", Times)})";

    internal GrowthState Note(StepTime time) =>
        this with
        {
            Times = [.. Times.Where(old => old.Workers != time.Workers).Append(time).OrderBy(one => one.Workers)],
        };
}

[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record StepTime(int Workers, TimeSpan Step, DateTimeOffset At)
{
    public override string ToString() => $"{Step.TotalMilliseconds:0.0} ms on {CountText.Format(Workers, "device")}";
}
