namespace DivCo.Cluster.Trials;

/// <summary>The result of a worker's attempt to create its trial on its machine. It has either a lack or versions.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WorkerFitness
{
    /// <summary>The permission, package or data that the worker lacks, and what to do. A traceback may follow the first line.</summary>
    public string? Lack { get; init; }

    /// <summary>True if the lack is a failed proof of another build's checkpoint. A user may then let the trial go on as inexact.</summary>
    public bool IsFailedUpgrade { get; init; }

    /// <summary>The versions that a Python step runs with, such as "python 3.13.1, torch 2.10.0".</summary>
    public string? Versions { get; init; }
}
