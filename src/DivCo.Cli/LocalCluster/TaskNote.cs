namespace DivCo.Cli.LocalCluster;

/// <summary>A task's message to the other tasks of its job.</summary>
internal sealed record TaskNote(string Host)
{
    /// <summary>In the leader's note: the sweep's code. Null until the leader has read the sweep.</summary>
    public SweepCode? Code { get; init; }

    /// <summary>The devices that the task can use. Null until it has looked for them.</summary>
    public IReadOnlyList<VisibleDevice>? Devices { get; init; }

    /// <summary>In the leader's note: the devices that each task gets, as values of --devices. Null until the leader's server is ready.</summary>
    public IReadOnlyList<string>? Shares { get; init; }

    /// <summary>In the leader's note: the exchange address of its server.</summary>
    public Uri? Address { get; init; }

    /// <summary>True if the task's server has joined the cluster.</summary>
    public bool IsReady { get; init; }

    public bool HasEnded { get; init; }
}
