namespace DivCo.Cluster.Storage;

/// <summary>
/// Failure detection by file locks. A silo holds its own lock while it lives, and marks other members as dead if their locks are free. A silo checks
/// all members before joining, so a cluster whose processes were all killed restarts immediately. While a silo runs, it detects dead members sooner
/// than Orleans' pings would.
/// </summary>
internal sealed class MemberLiveness(
    MemberLocks locks,
    FolderMembershipTable table,
    ILocalSiloDetails local,
    IClusterMembershipService membership,
    TimeProvider time,
    ILogger<MemberLiveness> log
) : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    private static readonly TimeSpan WatchPeriod = TimeSpan.FromMilliseconds(250);
    private readonly CancellationTokenSource _stop = new();
    private MemberLock? _lock;
    private Task _watch = Task.CompletedTask;

    public void Participate(ISiloLifecycle lifecycle)
    {
        lifecycle.Subscribe(nameof(MemberLiveness), MachineCheck.Stage + 1, Join, Leave);
        lifecycle.Subscribe(nameof(MemberLiveness), ServiceLifecycleStage.Active, StartWatch, StopWatch);
    }

    public void Dispose()
    {
        _stop.Dispose();
        _lock?.Dispose();
    }

    private async Task Join(CancellationToken cancellation)
    {
        using var tick = new PeriodicTimer(WatchPeriod, time);
        _lock = locks.Acquire(local.Name, local.SiloAddress);
        await MarkDeadMembers();
        while (locks.AreMissing)
        {
            await tick.WaitForNextTickAsync(cancellation);
            await MarkDeadMembers();
        }

        // Somebody may have removed all lock files, so a free lock doesn't prove that the name is free. Look for the name in the table too.
        if ((await table.ReadLiveMembers()).Any(row => row.Entry.SiloName == local.Name))
        {
            throw MemberLocks.NameIsTaken(local.Name);
        }
    }

    private async Task MarkDeadMembers()
    {
        var dead = await table.MarkDead(
            row => !locks.MayBeAlive(row.Entry.SiloName, row.Entry.SiloAddress),
            local.SiloAddress
        );
        foreach (var silo in dead.Select(row => row.Entry))
        {
            log.LogWarning("Silo {Name} ({Silo}) is dead: no process holds its lock.", silo.SiloName, silo.SiloAddress);
            locks.Delete(silo.SiloName, silo.SiloAddress);
        }
    }

    private Task Leave(CancellationToken cancellation)
    {
        _lock?.Dispose();
        return Task.CompletedTask;
    }

    private Task StartWatch(CancellationToken cancellation)
    {
        _watch = Task.Run(Watch, CancellationToken.None);
        return Task.CompletedTask;
    }

    private async Task StopWatch(CancellationToken cancellation)
    {
        await _stop.CancelAsync();
        await _watch.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task Watch()
    {
        using var tick = new PeriodicTimer(WatchPeriod, time);
        while (await tick.WaitForNextTickAsync(_stop.Token))
        {
            await CheckLocks();
        }
    }

    private async Task CheckLocks()
    {
        try
        {
            if (locks.Restore(_lock!))
            {
                log.LogWarning(
                    "Somebody removed this server's lock files from the records folder; the server has created them again. Don't remove them while servers run."
                );
            }

            var isAnyDead = membership.CurrentSnapshot.Members.Values.Any(member =>
                member.Status != SiloStatus.Dead
                && !member.SiloAddress.Equals(local.SiloAddress)
                && !locks.MayBeAlive(member.Name, member.SiloAddress)
            );
            if (isAnyDead)
            {
                await MarkDeadMembers();
            }

            // The first silo that notices a death marks it in the table and deletes the lock file. The others only see a missing file.
            if (isAnyDead || locks.AreMissing)
            {
                await membership.Refresh(cancellationToken: _stop.Token);
            }
        }
        catch (Exception reason) when (reason is IOException or UnauthorizedAccessException or OrleansException)
        {
            log.LogWarning(
                reason,
                "Cannot read the locks of the other silos. Until they can be read again, dead silos are only detected by unanswered pings, some seconds later."
            );
        }
    }
}
