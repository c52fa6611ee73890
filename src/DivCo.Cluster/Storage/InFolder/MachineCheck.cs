namespace DivCo.Cluster.Storage;

/// <summary>Startup check that waits until it's certain that no server of another machine or job uses the records.</summary>
/// <param name="locks">Null in a job, where file locks may not work.</param>
internal sealed class MachineCheck(
    FolderMembershipTable table,
    ILocalSiloDetails local,
    TimeProvider time,
    ILogger<MachineCheck> log,
    MemberLocks? locks = null
) : ILifecycleParticipant<ISiloLifecycle>
{
    public const int Stage = ServiceLifecycleStage.First + 1;

    public void Participate(ISiloLifecycle lifecycle) => lifecycle.Subscribe(nameof(MachineCheck), Stage, Check);

    /// <exception cref="ClusterRefusalException">A server of another machine or job uses the records.</exception>
    private async Task Check(CancellationToken cancellation)
    {
        using var tick = new PeriodicTimer(TimeSpan.FromMilliseconds(250), time);
        var start = time.GetTimestamp();
        var hasLoggedWait = false;
        var first = await table.ReadLiveMembers();
        do
        {
            var members = await table.ReadLiveMembers();
            var (verdict, reason) = MachineRules.Decide(
                table.Here,
                local.SiloAddress,
                first,
                members,
                row => locks?.MayBeAlive(row.Entry.SiloName, row.Entry.SiloAddress) == true,
                time.GetElapsedTime(start)
            );
            switch (verdict)
            {
                case JoinDecision.Join:
                    // A server that has joined since this look is alive, and the table will refuse this one.
                    var observed = members.Select(row => row.Entry.SiloAddress).ToHashSet();
                    await table.MarkDead(
                        row => observed.Contains(row.Entry.SiloAddress) && IsGone(row),
                        local.SiloAddress
                    );
                    return;

                // A missing lock file doesn't prove that a server is dead: if somebody deleted the file, the live server soon creates it again.
                case JoinDecision.Refuse when locks?.AreMissing != true:
                    throw new ClusterRefusalException(reason);
                case JoinDecision.Wait when !hasLoggedWait:
                    hasLoggedWait = true;
                    log.LogWarning("{Reason}", reason);
                    break;
            }
        } while (await tick.WaitForNextTickAsync(cancellation));
    }

    /// <summary>In a job, a member with this server's name is its predecessor, because each task runs one server at a time.</summary>
    private bool IsGone(MembershipRow row) =>
        MachineRules.IsElsewhere(table.Here, row) || (locks is null && row.Entry.SiloName == local.Name);
}
