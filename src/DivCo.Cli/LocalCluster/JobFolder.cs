using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// The folder in which the tasks of a job find each other. Only the job's user can enter it. Each task writes one note there, and touches it
/// regularly to show that it's alive. The leader reads all notes, and the other tasks read the leader's. This needs no file locks and no common clock.
/// </summary>
internal sealed class JobFolder : IDisposable
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private readonly PeriodicTimer _timer = new(JobTask.PollPeriod);
    private readonly int _rank;
    private volatile IReadOnlyList<JobTask> _tasks;
    private TaskNote _own = new(Environment.MachineName);

    /// <param name="sweepFile">Part of the folder's name, because the tasks of one srun may train several sweeps in a row.</param>
    /// <exception cref="CommandException">Other users could read the folder.</exception>
    public JobFolder(SlurmJob job, string results, string sweepFile)
    {
        var hash = SHA256.HashData(Encoding.UTF8.GetBytes($"{job.Launch} {sweepFile}"));
        Path = System.IO.Path.Combine(
            new ResultsLayout(results).Jobs,
            $"{job.Id}-{Convert.ToHexStringLower(hash)[..32]}"
        );
        Directory.CreateDirectory(Path, Owner);
        if (!PrivateFolder.IsMine(Path))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{Path} can't keep the job's keys, because other users can enter it; choose --results on a file system with Unix permissions"
            );
        }

        _rank = job.Rank;
        _tasks = [.. Enumerable.Range(0, _rank == 0 ? job.Tasks : 1).Select(rank => new JobTask(rank))];
        Write(note => note);
        _ = PollAsync();
    }

    public string Path { get; }

    /// <summary>The tasks that this one watches, by rank. The first is the leader.</summary>
    public IReadOnlyList<JobTask> Tasks => _tasks;

    /// <summary>Changes this task's note.</summary>
    public void Write(Func<TaskNote, TaskNote> change)
    {
        _own = change(_own);
        AtomicFile.Write(PathOf(_rank), JsonSerializer.Serialize(_own));
    }

    /// <summary>Notes that this task has ended. If that fails, the others notice it from the silence.</summary>
    public void End() => Try(() => Write(note => note with { HasEnded = true }));

    /// <summary>Deletes the folder, and those that killed jobs left behind more than a day ago.</summary>
    public void Delete() =>
        Try(() =>
        {
            Deletion.Delete(new WorkingFolder(Path));
            var old = TimeProvider.System.GetUtcNow().AddDays(-1);
            foreach (var job in Directory.GetParent(Path)!.GetDirectories())
            {
                if (job.GetFileSystemInfos().Append(job).All(entry => entry.LastWriteTimeUtc < old))
                {
                    Deletion.Delete(new WorkingFolder(job.FullName));
                }
            }
        });

    public void Dispose() => _timer.Dispose();

    private static void Try(Action action)
    {
        try
        {
            action();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException) { }
    }

    private async Task PollAsync()
    {
        while (await _timer.WaitForNextTickAsync())
        {
            if (!_own.HasEnded)
            {
                Try(() => FileTime.Touch(PathOf(_rank)));
            }

            // NFS caches that a file is missing, and a file's times. Listing the folder and opening the file make it ask the server.
            HashSet<string> files = [];
            Try(() => files = [.. Directory.GetFiles(Path)]);
            _tasks = [.. _tasks.Select(task => files.Contains(PathOf(task.Rank)) ? Read(task) : task.Miss())];
        }
    }

    private JobTask Read(JobTask task)
    {
        var next = task.Miss();
        Try(() =>
        {
            using var file = File.OpenRead(PathOf(task.Rank));
            next = task.See(JsonSerializer.Deserialize<TaskNote>(file), File.GetLastWriteTimeUtc(file.SafeFileHandle));
        });
        return next;
    }

    private string PathOf(int rank) => $"{Path}/{rank}.json";
}
