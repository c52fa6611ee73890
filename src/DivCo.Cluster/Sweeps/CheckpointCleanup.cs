using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// Cleanup of one sweep's checkpoint folders. Finds checkpoints that the sweep doesn't list, and deletes those that it has dropped. The checkpoint
/// that the sweep starts from is first linked into <see cref="SweepFolder.Sources"/>, so no deletion has to wait for its trials.
/// </summary>
/// <param name="getClaim">Returns the right to change the sweep's folder. Null until the sweep has a record.</param>
internal sealed class CheckpointCleanup(
    string sweep,
    ServerOptions options,
    Func<SweepClaim?> getClaim,
    TimeProvider time,
    ILogger log
)
{
    /// <summary>Time that the sweep waits for a deletion. Verifying a large checkpoint takes longer, and continues in the background.</summary>
    private static readonly TimeSpan _wait = TimeSpan.FromMilliseconds(500);

    private Task<List<DroppedCheckpoint>>? _deletion;

    private SweepFolder Folder => options.GetSweepFolder(sweep);

    /// <summary>Returns the facts from which <see cref="Deletion"/> decides about a dropped checkpoint.</summary>
    /// <param name="later">The trial's newest kept checkpoint, if it's intact on disk. Otherwise null.</param>
    public static OldCheckpoint CreateRequest(
        CoordinatorState state,
        int trial,
        CheckpointEntry dropped,
        CheckpointEntry? later
    ) =>
        new(
            dropped.Path,
            dropped.ToTrainedState(),
            later?.ToTrainedState(),
            IsKept: state.Trials[trial].Checkpoints.Any(kept => kept.Name == dropped.Name)
        );

    /// <summary>
    /// Finds the checkpoints of a trial that the sweep doesn't list. A worker can crash between
    /// writing a checkpoint and reporting it, and the sweep's record can be older than the folder.
    /// </summary>
    /// <returns>The intact ones, and those whose files differ from their manifest.</returns>
    public Task<(List<CheckpointEntry> Intact, List<CheckpointEntry> Damaged)> FindUnlisted(
        CoordinatorState state,
        int trial
    ) =>
        Task.Run(() =>
        {
            var names = GetFolder(trial)
                .ListNames()
                .Except(state.Trials[trial].Checkpoints.Select(entry => entry.Name))
                .Where(name => !state.CheckpointsToDelete.Contains(new DroppedCheckpoint(trial, name)));
            List<CheckpointEntry> intact = [];
            List<CheckpointEntry> damaged = [];
            foreach (var name in names)
            {
                if (Read(state, trial, name, verifies: true, out var fault) is { } entry)
                {
                    intact.Add(entry);
                }
                else if (fault == CheckpointFault.Damaged && Read(state, trial, name, verifies: false) is { } claimed)
                {
                    damaged.Add(claimed);
                }
            }

            return (intact, damaged);
        });

    /// <summary>Finds the succeeded trials whose last checkpoint isn't on disk as the record has it. Reads only the manifests.</summary>
    public Task<List<int>> FindLost(CoordinatorState state)
    {
        return Task.Run(() => state.Trials.Where(IsLost).Select(trial => trial.Index).ToList());

        bool IsLost(TrialRecord trial) =>
            trial is { Phase: TrialPhase.Succeeded, Checkpoints: [.., var last] }
            && Read(state, trial.Index, last.Name, verifies: false)?.StateSha256 != last.StateSha256;
    }

    public Task<bool> IsIntact(CoordinatorState state, int trial, string name) =>
        Task.Run(() => Read(state, trial, name, verifies: true) is not null);

    /// <inheritdoc cref="CheckpointFolder.TryKeep"/>
    public Task<bool> Keep(string checkpoint, string origin) =>
        Task.Run(() =>
        {
            SweepFolder.Containing(checkpoint).CheckLinks(Path.GetFullPath(checkpoint));
            Folder.CheckLinks(Folder.GetSource(origin));
            return new CheckpointFolder(Folder.Sources, time, getClaim()).TryKeep(checkpoint, origin);
        });

    /// <summary>
    /// Deletes the dropped checkpoints that <see cref="Deletion"/> allows, and leaves the others on disk. Returns the state without
    /// both. If the file system reports an error, a later call tries again.
    /// </summary>
    public async Task<CoordinatorState> Delete(CoordinatorState state)
    {
        if (_deletion is null && state.CheckpointsToDelete.Count == 0)
        {
            return state;
        }

        var deletion = _deletion ??= Task.Run(() => DeleteAll(state));
        if (!await deletion.EndsWithin(_wait, time))
        {
            return state;
        }

        _deletion = null;
        return state with { CheckpointsToDelete = [.. state.CheckpointsToDelete.Except(await deletion)] };
    }

    private List<DroppedCheckpoint> DeleteAll(CoordinatorState state)
    {
        List<DroppedCheckpoint> done = [];
        foreach (var ofTrial in state.CheckpointsToDelete.GroupBy(one => one.Trial))
        {
            var newest = state.Trials[ofTrial.Key].Checkpoints.LastOrDefault();
            var later = newest is null ? null : Read(state, ofTrial.Key, newest.Name, verifies: true);
            done.AddRange(ofTrial.Where(dropped => TryDelete(state, dropped, later)));
        }

        return done;
    }

    /// <returns>False if the file system reported an error.</returns>
    private bool TryDelete(CoordinatorState state, DroppedCheckpoint dropped, CheckpointEntry? later)
    {
        try
        {
            getClaim()?.Require();
            if (Read(state, dropped.Trial, dropped.Name, verifies: false) is not { } entry)
            {
                return true;
            }

            getClaim()
                .Write(entry.Path, pinned =>
                {
                    var request = CreateRequest(state, dropped.Trial, entry with { Path = pinned }, later) with
                    {
                        Files = [.. new DirectoryInfo(pinned).EnumerateFileSystemInfos().Select(file => file.Name)],
                    };
                    if (Deletion.Delete(request) is { IsAllowed: false } refusal)
                    {
                        log.LogInformation("{Path} stays, because {Reason}", entry.Path, refusal.Reason);
                    }
                });
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogWarning("{Sweep}: can't delete {Checkpoint}: {Message}", sweep, dropped.Name, e.Message);
            return false;
        }
    }

    /// <param name="verifies">True to verify every byte, false to read only the manifest.</param>
    /// <returns>Null if the checkpoint is gone, damaged, of another trial or behind a link.</returns>
    private CheckpointEntry? Read(CoordinatorState state, int trial, string name, bool verifies) =>
        Read(state, trial, name, verifies, out _);

    private CheckpointEntry? Read(
        CoordinatorState state,
        int trial,
        string name,
        bool verifies,
        out CheckpointFault? fault
    )
    {
        fault = null;
        var folder = GetFolder(trial);
        var hash = TrialHash.Of(SweepPlan.Resolve(state.Spec!, state.Trials[trial]));
        try
        {
            var path = FolderBounds.Resolve(folder.Root, name);
            Folder.CheckLinks(path);
            return CheckpointEntry.From(verifies ? folder.FindIntact(path, hash) : folder.Find(path, hash));
        }
        catch (Exception e) when (e is CheckpointException or OutsideFolderException)
        {
            fault = (e as CheckpointException)?.Fault;
            return null;
        }
    }

    private CheckpointFolder GetFolder(int trial) =>
        new(options.GetTrialFolders(new TrialId(sweep, trial)).Checkpoints, time);
}
