using System.Diagnostics;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// One command's use of a results folder. Any number of commands can share the folder: each has its own <see cref="RunFolder"/>, in which
/// it reserves its sweep and its GPUs.
/// </summary>
internal sealed class ResultsFolder : IDisposable
{
    private static readonly TimeSpan _poll = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan _turnTimeout = TimeSpan.FromMinutes(2);

    /// <summary>Time within which a run notices a rival without locks, and gives way.</summary>
    private static readonly TimeSpan _rivalTimeout = TimeSpan.FromSeconds(10);

    private readonly FileStream? _lock;
    private readonly PeriodicTimer _beat = new(TimeSpan.FromSeconds(1));
    private RunNote _note = new(Environment.ProcessId, Environment.MachineName);

    /// <param name="isFollower">True for the further tasks of a job, which have no records and reserve nothing.</param>
    /// <exception cref="CommandException">The folder can't be written.</exception>
    public ResultsFolder(string path, CancellationToken cancel, bool isFollower = false)
    {
        Path = System.IO.Path.GetFullPath(path);
        Run = new RunFolder(System.IO.Path.Combine(Layout.Runs, $"{Guid.NewGuid():N}"));
        try
        {
            Layout.CheckLinks();
            Directory.CreateDirectory(Run.Root);
            Directory.CreateDirectory(Layout.ServerLogs);
            if (isFollower)
            {
                return;
            }

            _lock = Lock(Run.LockFile, cancel);
            Reserve(others => _note with { Number = FindFreeNumber(others) }, cancel);
            _ = BeatAsync();
            RemoveKilledRuns();
            Records = RecordsFolder.FindDiskProblem(Run.Records) is null
                ? Run.Records
                : Directory.CreateTempSubdirectory("divco-records-").FullName;
        }
        catch (Exception failure) when (failure is IOException or UnauthorizedAccessException)
        {
            Dispose();
            throw new CommandException(ExitCode.Usage, $"--results {path}: cannot be written: {failure.Message}");
        }
        catch (OperationCanceledException)
        {
            Dispose();
            throw;
        }
    }

    public string Path { get; }

    public ResultsLayout Layout => new(Path);

    public RunFolder Run { get; }

    /// <summary>The folder for the records of this command's servers. Null for a follower.</summary>
    public string? Records { get; }

    public string Log(string server) =>
        System.IO.Path.Combine(Layout.ServerLogs, _note.Number == 1 ? $"{server}.log" : $"{server}.{_note.Number}.log");

    /// <summary>Keeps other commands away from a sweep, and lets this one's servers change it. Waits while the servers of a killed run save it.</summary>
    /// <exception cref="CommandException">Another command has the sweep, or those servers don't end.</exception>
    public async Task ReserveSweepAsync(string id, Action<string> log, CancellationToken cancel)
    {
        Reserve(
            others =>
                others.Find(other => other.Sweep == id) is { } holder
                    ? throw new CommandException(ExitCode.Usage, holder.DescribeRefusal())
                    : _note with
                    {
                        Sweep = id,
                    },
            cancel
        );
        if (await FindUnlockedRivalAsync(id, cancel) is { } rival)
        {
            Reserve(_ => _note with { Sweep = null }, cancel);
            throw new CommandException(ExitCode.Usage, rival.DescribeRefusal());
        }

        await WaitForOrphansAsync(id, log, cancel);
    }

    /// <summary>Waits until no server of a killed run writes into a sweep's folder.</summary>
    /// <exception cref="CommandException">Such a server doesn't end.</exception>
    private async Task WaitForOrphansAsync(string id, Action<string> log, CancellationToken cancel)
    {
        var start = Stopwatch.GetTimestamp();
        for (var isFirst = true; RunFolder.ListOrphans(Layout.GetSweep(id)) is [_, ..] left; isFirst = false)
        {
            var servers = $"the servers of a killed run (process {string.Join(", ", left)})";
            if (Stopwatch.GetElapsedTime(start) > ServerShutdown.Longest)
            {
                throw new CommandException(ExitCode.Failed, $"{servers} still use {id}; end them, and try again");
            }

            if (isFirst)
            {
                log($"waiting for {servers} to save {id}");
            }

            await Task.Delay(_poll, cancel);
        }
    }

    /// <summary>Chooses devices while no other run does, and reserves the GPUs among them that will train.</summary>
    /// <param name="used">The number of devices that will train. Further ones only replace those that fail.</param>
    public IReadOnlyList<DeviceChoice> ReserveDevices(
        Func<IReadOnlyList<DeviceChoice>> choose,
        int used,
        CancellationToken cancel
    )
    {
        IReadOnlyList<DeviceChoice> chosen = [];
        Reserve(
            _ =>
            {
                chosen = choose();
                var gpus = LocalMachine.Rank(chosen.SelectMany(LocalMachine.ListGpus).Distinct(), Layout);
                return _note with { Gpus = [.. gpus.Take(used).Select(gpu => gpu.Id)] };
            },
            cancel
        );
        return chosen;
    }

    public void Dispose()
    {
        _beat.Dispose();
        _lock?.Dispose(); // NFS can't delete an open file
        TryRemove(Run.Root);
        if (Records is not null)
        {
            TryRemove(Records);
        }
    }

    private static int FindFreeNumber(List<RunNote> others) =>
        Enumerable.Range(1, others.Count + 1).Except(others.Select(other => other.Number)).First();

    private static FileStream Lock(string file, CancellationToken cancel)
    {
        var start = Stopwatch.GetTimestamp();
        while (true)
        {
            try
            {
                return new FileStream(file, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            }
            catch (IOException e) when (e.HResult == Errno.WouldBlock && Stopwatch.GetElapsedTime(start) < _turnTimeout)
            {
                cancel.WaitHandle.WaitOne(_poll);
                cancel.ThrowIfCancellationRequested();
            }
        }
    }

    private static void TryRemove(string folder)
    {
        try
        {
            Deletion.Delete(new WorkingFolder(folder));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Without its lock, the folder keeps nobody out.
        }
    }

    /// <summary>Changes this run's note, given those of the others. Runs take turns, so that no two reserve the same.</summary>
    private void Reserve(Func<List<RunNote>, RunNote> decide, CancellationToken cancel)
    {
        using var turn = Lock(Layout.ReservationLock, cancel);
        _note = decide(RunFolder.ListAlive(Layout, except: Run.Name));
        Run.Write(_note);
    }

    /// <summary>
    /// Returns a run that has the sweep although no lock shows it, as on many shared file systems. Each run writes its note before it looks,
    /// so at least one of two sees the other. If both do, the one with the later name gives way.
    /// </summary>
    private async Task<RunNote?> FindUnlockedRivalAsync(string id, CancellationToken cancel)
    {
        foreach (var (other, note) in RunFolder.List(Layout).Where(run => run.Folder != Run && run.Note.Sweep == id))
        {
            if (other.WasKilled(note) || !await new Heartbeat(other.NoteFile, TimeProvider.System).IsAlive())
            {
                continue;
            }

            var start = Stopwatch.GetTimestamp();
            while (other.ReadNote()?.Sweep == id)
            {
                if (string.CompareOrdinal(Run.Name, other.Name) > 0 || Stopwatch.GetElapsedTime(start) > _rivalTimeout)
                {
                    return note;
                }

                await Task.Delay(_poll, cancel);
            }
        }

        return null;
    }

    private async Task BeatAsync()
    {
        var heartbeat = new Heartbeat(Run.NoteFile, TimeProvider.System);
        while (await _beat.WaitForNextTickAsync())
        {
            await Task.Run(heartbeat.Touch).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void RemoveKilledRuns()
    {
        foreach (var (run, note) in RunFolder.List(Layout))
        {
            if (run.WasKilled(note) && run.ListServers().Count == 0)
            {
                TryRemove(run.Root);
            }
        }
    }
}
