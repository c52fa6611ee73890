namespace DivCo.Cluster.Results;

/// <summary>The process of a <c>divco run</c>, and what it has reserved in its results folder.</summary>
internal sealed record RunNote(int Pid, string Host)
{
    /// <summary>The lowest number, from 1, that no other run had when this one began. It keeps their logs apart.</summary>
    public int Number { get; init; } = 1;

    /// <summary>The only sweep that the run's servers may change. Null until the command has chosen it.</summary>
    public string? Sweep { get; init; }

    /// <summary>The GPUs on which the run expects to train.</summary>
    public IReadOnlyList<Guid> Gpus { get; init; } = [];

    public string DescribeRefusal() =>
        $"{Sweep} is already running, in process {Pid} on {Host}; follow it with divco watch {Sweep}, or end it there with divco stop {Sweep}";
}
