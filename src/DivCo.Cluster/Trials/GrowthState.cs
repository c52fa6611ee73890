namespace DivCo.Cluster.Trials;

/// <summary>The decisions of <see cref="TrialGrowth"/> in a trial's current run.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record GrowthState
{
    /// <summary>The most workers that the trial asks for. Null until it has trained.</summary>
    public int? Most { get; init; }

    /// <summary>True if the trial stays at its minimum, because it has failed with more workers.</summary>
    public bool IsOver { get; init; }

    /// <summary>The number of workers that <see cref="Reason"/> explains.</summary>
    public int Workers { get; init; }

    /// <summary>Completes a sentence that starts with the trial. Null if there is nothing to explain.</summary>
    public string? Reason { get; init; }
}
