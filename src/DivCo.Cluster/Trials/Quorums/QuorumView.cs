using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>Everything that a decision about a trial's quorum is based on.</summary>
/// <param name="Leased">The trial's devices, as their silos announce them now.</param>
/// <param name="Lost">Ids of the devices whose silo is dead, has stopped announcing them, or is unfit for the trial.</param>
/// <param name="Reports">Latest reports by device id.</param>
/// <param name="Durable">The training state to continue from if no worker has a newer one: the newest checkpoint, or the untrained state.</param>
/// <param name="Stop">True if the trial must save a checkpoint and stop.</param>
internal sealed record QuorumView(
    IReadOnlyList<Device> Leased,
    IReadOnlySet<string> Lost,
    IReadOnlyDictionary<string, ReceivedReport> Reports,
    QuorumSource Durable,
    bool Stop,
    DateTimeOffset Now
)
{
    /// <summary>Ids of those <see cref="Lost"/> devices whose server is unfit for the trial.</summary>
    public IReadOnlyList<string> Avoided { get; init; } = [];

    /// <inheritdoc cref="Assignment.Surplus"/>
    public IReadOnlyList<string> Surplus { get; init; } = [];

    public List<Device> GetPresentDevices() =>
        [.. Leased.Where(device => !Lost.Contains(device.Id)).OrderBy(device => device.Id, StringComparer.Ordinal)];

    /// <summary>Returns true if the device is still available. If it was lost or its silo restarted, the worker's training state is gone.</summary>
    public bool Has(Device member)
    {
        foreach (var device in Leased)
        {
            if (device.Id == member.Id)
            {
                return device.Incarnation == member.Incarnation && !Lost.Contains(member.Id);
            }
        }

        return false;
    }

    /// <summary>Returns the most updates that a member has. Null unless the quorum trains, and has made an update.</summary>
    public long? FindUpdates(QuorumState state) =>
        state.Phase == QuorumPhase.Running
            ? state
                .Members.Select(member => FindReport(member, state.Epoch)?.Updates)
                .Where(updates => updates > state.Source!.Commit.Updates)
                .Max()
            : null;

    /// <summary>Returns the latest report from the device's current process. Null if there is none.</summary>
    public ReceivedReport? FindReport(Device member) =>
        Reports.TryGetValue(member.Id, out var received) && received.Report.Incarnation == member.Incarnation
            ? received
            : null;

    /// <summary>Returns the device's latest report if it belongs to this quorum epoch. Null otherwise.</summary>
    public QuorumReport? FindReport(Device member, uint epoch) =>
        FindReport(member)?.Report is { } report && report.Promised == epoch ? report : null;
}
