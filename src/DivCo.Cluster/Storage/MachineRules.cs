using System.Net;

namespace DivCo.Cluster.Storage;

/// <summary>
/// Rules that keep servers of two machines from sharing embedded records, for example on a network file system. A server can't see the locks and
/// processes of another machine, so it would mistake live servers there for dead ones.
/// </summary>
internal static class MachineRules
{
    /// <summary>
    /// Time to wait for a heartbeat from a server on another machine. Longer than two heartbeats: a live server writes one every 10 s.
    /// </summary>
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(25);

    /// <summary>Returns whether a member runs on another machine, or ran on this machine before the last reboot.</summary>
    public static bool IsElsewhere(Machine here, MembershipRow row) =>
        row.Machine is { } machine && machine.Boot != here.Boot;

    /// <summary>
    /// Checks the members once more at the moment when a server joins, because a server on another machine may have joined at the same time.
    /// </summary>
    /// <exception cref="ClusterRefusalException">A server on another machine joined first.</exception>
    public static bool MayJoin(Machine here, IReadOnlyList<MembershipRow> members) =>
        members.FirstOrDefault(row => row.Entry.Status != SiloStatus.Dead && IsElsewhere(here, row)) is { } first
            ? throw new ClusterRefusalException(DescribeRefusal(first))
            : true;

    /// <summary>Decides whether a server may join now, must wait or is refused.</summary>
    /// <param name="own">Address of the server that wants to join.</param>
    /// <param name="before">Members that weren't marked as dead when the server began to observe them.</param>
    /// <param name="now">Members that aren't marked as dead now.</param>
    /// <param name="isLocked">Returns whether a process on this machine holds a member's lock.</param>
    /// <param name="watched">Time since the server began to observe the members.</param>
    public static (JoinDecision Verdict, string Reason) Decide(
        Machine here,
        SiloAddress own,
        IReadOnlyList<MembershipRow> before,
        IReadOnlyList<MembershipRow> now,
        Func<MembershipRow, bool> isLocked,
        TimeSpan watched
    )
    {
        // Refuse if a member runs in another container on this machine: its lock is visible, but its loopback address can't be reached.
        if (
            now.FirstOrDefault(row =>
                row.Machine is { } machine
                && machine.Boot == here.Boot
                && machine.Network != here.Network
                && (
                    IPAddress.IsLoopback(row.Entry.SiloAddress.Endpoint.Address)
                    || IPAddress.IsLoopback(own.Endpoint.Address)
                )
                && isLocked(row)
            ) is
            { } neighbour
        )
        {
            return (JoinDecision.Refuse, DescribeRefusal(neighbour));
        }

        var elsewhere = now.Where(row => IsElsewhere(here, row)).ToList();
        var known = before.Select(row => (row.Entry.SiloAddress, row.Entry.IAmAliveTime)).ToHashSet();
        if (elsewhere.Find(row => !known.Contains((row.Entry.SiloAddress, row.Entry.IAmAliveTime))) is { } active)
        {
            return (JoinDecision.Refuse, DescribeRefusal(active));
        }

        return elsewhere.Count == 0 || watched >= _timeout
            ? (JoinDecision.Join, "")
            : (
                JoinDecision.Wait,
                $"the server {elsewhere[0].Entry.SiloName} on the machine {elsewhere[0].Entry.HostName} did not shut down cleanly; "
                    + $"waiting up to {_timeout.TotalSeconds:0} s to see whether it is alive"
            );
    }

    private static string DescribeRefusal(MembershipRow member) =>
        $"the server {member.Entry.SiloName} on the machine {member.Entry.HostName} uses these records and writes to the same results folder; submit the sweep there, stop that server, "
        + "or use another results folder (to share records between machines, use --redis)";
}
