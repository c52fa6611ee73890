using System.Security.Cryptography;
using System.Text;
using DivCo.Children;
using DivCo.Cluster.Options;
using DivCo.Platform;

namespace DivCo.Cluster.Trials;

/// <summary>A service that gives each Python trial of a shared server its scratch folder, and carries out each <see cref="Exhaustion"/>.</summary>
internal sealed class TrialSpaces(ServerOptions options, TimeProvider time, ILogger<TrialSpaces> log)
    : BackgroundService
{
    private static readonly TimeSpan _memoryPeriod = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan _diskPeriod = TimeSpan.FromSeconds(1);

    /// <summary>The time in which an ended trial frees its room. Until then, the next largest one isn't to blame.</summary>
    private static readonly TimeSpan _recovery = TimeSpan.FromSeconds(3);

    private readonly Lock _gate = new();
    private readonly Dictionary<PythonTrial, ScratchFolder> _workers = [];

    /// <summary>The level at the last measurement of the folders.</summary>
    private DiskLevel _measured;

    /// <summary>Letters that stay the same when this server restarts. They are few, because the path of a Unix socket must be short.</summary>
    private string Mark =>
        string.Concat(
            SHA256
                .HashData(Encoding.UTF8.GetBytes($"{options.Results} {options.Cluster} {options.Name}"))
                .Take(8)
                .Select(value => (char)('a' + (value % 26)))
        );

    /// <summary>Starts to watch a worker, and returns its trial's folder.</summary>
    /// <exception cref="ChildException">The folder can't be created.</exception>
    public ScratchFolder Enter(PythonTrial worker)
    {
        lock (_gate)
        {
            var shared = _workers.FirstOrDefault(other => other.Key.Ticket.TrialId == worker.Ticket.TrialId).Value;
            return _workers[worker] = shared ?? CreateFolder();
        }
    }

    /// <summary>Forgets a worker whose children have ended. The last one of a trial deletes the folder.</summary>
    public void Leave(PythonTrial worker)
    {
        ScratchFolder? folder;
        lock (_gate)
        {
            if (!_workers.Remove(worker, out folder) || _workers.ContainsValue(folder))
            {
                return;
            }
        }

        WarnOfFailure(folder.Delete);
    }

    protected override Task ExecuteAsync(CancellationToken stoppingToken)
    {
        WarnOfFailure(DeleteLeftovers);
        return Task.WhenAll(
            Watch(CheckMemory, _memoryPeriod, stoppingToken),
            Watch(CheckDisk, _diskPeriod, stoppingToken)
        );
    }

    private ScratchFolder CreateFolder()
    {
        try
        {
            return ScratchFolder.Create(Mark);
        }
        catch (IOException e)
        {
            throw ChildException.Missing(
                $"it can't create a scratch folder ({e.Message}); start it with another TMPDIR",
                e
            );
        }
    }

    private void DeleteLeftovers()
    {
        lock (_gate)
        {
            foreach (var folder in ScratchFolder.List(Mark).Except(_workers.Values))
            {
                WarnOfFailure(folder.Delete);
            }
        }
    }

    private async Task Watch(Func<List<Tenant>, Exhaustion?> check, TimeSpan period, CancellationToken stop)
    {
        while (true)
        {
            var start = time.GetTimestamp();
            var tenants = ListTenants();
            Exhaustion? found = null;
            WarnOfFailure(() => found = tenants.Count > 0 ? check(tenants) : null);
            if (found is not null)
            {
                log.LogWarning("{Trial} ends, because {Reason}", found.TrialId, found.Reason);
                tenants.Single(tenant => tenant.TrialId == found.TrialId).Workers.ForEach(worker => worker.End(found));
                await Task.Delay(_recovery, time, stop);
            }

            // A slow measurement must not keep a core busy.
            await Task.Delay(period + time.GetElapsedTime(start), time, stop);
        }
    }

    private Exhaustion? CheckMemory(List<Tenant> tenants)
    {
        var level = MemoryLevel.Read();
        return Exhaustion.IsLow(level)
            ? Exhaustion.Find(tenants.ConvertAll(tenant => tenant.MeasureMemory()), level, options.Name)
            : null;
    }

    private Exhaustion? CheckDisk(List<Tenant> tenants)
    {
        var drive = new DriveInfo(ScratchFolder.Parent);
        var level = new DiskLevel(drive.TotalSize, drive.AvailableFreeSpace);
        var limit = (long?)(options.Settings.ScratchGigabytes * 1e9);
        var hasChanged = Math.Abs(level.FreeBytes - _measured.FreeBytes) > limit / 100;
        if (!hasChanged && !Exhaustion.IsLow(level))
        {
            return null;
        }

        _measured = level;
        return Exhaustion.Find(tenants.ConvertAll(tenant => tenant.MeasureDisk()), level, limit, options.Name);
    }

    private List<Tenant> ListTenants()
    {
        lock (_gate)
        {
            return
            [
                .. _workers.GroupBy(
                    one => one.Value,
                    one => one.Key,
                    (folder, workers) => new Tenant(folder, [.. workers])
                ),
            ];
        }
    }

    private void WarnOfFailure(Action action)
    {
        try
        {
            action();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogWarning(
                "Can't measure or delete a scratch folder in {Folder}: {Cause}",
                ScratchFolder.Parent,
                e.Message
            );
        }
    }

    /// <summary>The workers of one trial on this server.</summary>
    private sealed record Tenant(ScratchFolder Folder, List<PythonTrial> Workers)
    {
        public string TrialId => Workers[0].Ticket.TrialId;

        public TrialUse MeasureDisk() => new(TrialId, Workers.Count, Folder.MeasureBytes());

        public TrialUse MeasureMemory() =>
            new(
                TrialId,
                Workers.Count,
                MemoryLevel.MeasureSessions([.. Workers.SelectMany(worker => worker.Children.ProcessIds)])
            );
    }
}
