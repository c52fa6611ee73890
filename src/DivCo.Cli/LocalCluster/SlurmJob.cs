using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using DivCo.Cli.Output;
using DivCo.Platform;

namespace DivCo.Cli.LocalCluster;

/// <summary>The Slurm job in which this process runs, as its environment describes it.</summary>
/// <param name="Launch">The same in all tasks that were started together, and different in the job's other commands and after a requeue.</param>
/// <param name="Rank">Number of this task. Task 0 leads.</param>
/// <param name="Tasks">Number of tasks that srun has started. 1 without srun.</param>
/// <param name="Node">Number of this task's node.</param>
/// <param name="Nodes">Number of nodes in the whole job.</param>
internal sealed record SlurmJob(long Id, string Launch, int Rank, int Tasks, int Node, int Nodes)
{
    /// <summary>Interval at which the time limit is read again, because it may change. Frequent calls would burden Slurm's controller.</summary>
    private static readonly TimeSpan _period = TimeSpan.FromMinutes(5);

    /// <summary>True if Slurm has given the job GPUs on this node.</summary>
    public bool HasGpus { get; init; }

    /// <summary>The number of times that the job was requeued.</summary>
    public int Restarts { get; init; }

    /// <summary>The time limit that the job had at its start, in seconds since 1970. Null before Slurm 23.02.</summary>
    public long? FirstEnd { get; init; }

    /// <summary>Null outside of a job.</summary>
    public static SlurmJob? Current { get; } = Read(Environment.GetEnvironmentVariable, HasTerminal());

    /// <inheritdoc cref="Current"/>
    /// <param name="hasTerminal">True if this process or its task has a terminal.</param>
    public static SlurmJob? Read(Func<string, string?> variable, bool hasTerminal = false)
    {
        int Count(string name, int absent) => (int)(ParseNumber(variable(name)) ?? absent);

        // Only task 0 has the shell of 'srun --pty bash'. The tasks of a further srun inherit the variable, but not the terminal.
        var isInShell =
            hasTerminal
            && variable("SLURM_PTY_PORT") is not null
            && Count("SLURM_TASK_PID", 0) != Environment.ProcessId;
        var tasks = isInShell ? 1 : Count("SLURM_STEP_NUM_TASKS", 1);

        // With the time, a stranger's results can't bring the job's folder along, and so its keys.
        string[] parts = ["SLURM_STEP_ID", "SLURM_RESTART_COUNT", "SLURM_JOB_START_TIME"];
        var launch = tasks > 1 ? string.Join(' ', parts.Select(variable)) : $"{Guid.NewGuid()}";
        return ParseNumber(variable("SLURM_JOB_ID")) is { } id
            ? new(
                id,
                launch,
                Count("SLURM_PROCID", 0),
                tasks,
                Count("SLURM_NODEID", 0),
                Count("SLURM_JOB_NUM_NODES", 1)
            )
            {
                HasGpus = Count("SLURM_GPUS_ON_NODE", 0) > 0,
                Restarts = Count("SLURM_RESTART_COUNT", 0),
                FirstEnd = ParseNumber(variable("SLURM_JOB_END_TIME")),
            }
            : null;
    }

    /// <summary>Returns the time to keep for saving: as long as a stop may take, but at most a quarter of the time that the command has.</summary>
    public static TimeSpan Reserve(TimeSpan available) =>
        available / 4 < ServerGroup.StopTimeout ? available / 4 : ServerGroup.StopTimeout;

    /// <summary>Refuses the variables of a job whose time was up before this command began, as in an old tmux window.</summary>
    /// <exception cref="CommandException">The job has ended.</exception>
    public async Task ThrowIfEndedAsync(CancellationToken cancel)
    {
        // Slurm needs a while to end a job, and an administrator may have raised its limit.
        var past = (TimeProvider.System.GetUtcNow() - _period).ToUnixTimeSeconds();
        if (FirstEnd < past && (await AskForEndAsync(cancel) ?? FirstEnd) is { } end && end < past)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"SLURM_JOB_ID={Id}: this job's time ended at {DateTimeOffset.FromUnixTimeSeconds(end):u}, but this shell still has its variables; "
                    + "use a shell of a running job, or run 'unset SLURM_JOB_ID' to train on this machine"
            );
        }
    }

    /// <summary>Waits until it's time to save, shortly before the job's time limit. Waits forever if the job has none.</summary>
    public async Task WaitForTimeLimitAsync(Action<string> log, CancellationToken cancel)
    {
        var start = TimeProvider.System.GetUtcNow();
        var end = FirstEnd;
        for (var isFirst = true; ; isFirst = false)
        {
            end = await AskForEndAsync(cancel) ?? end;
            var limit = end is { } seconds ? DateTimeOffset.FromUnixTimeSeconds(seconds) : DateTimeOffset.MaxValue;
            var left = limit - Reserve(limit - start) - TimeProvider.System.GetUtcNow();
            if (left <= TimeSpan.Zero)
            {
                log($"job {Id} reaches its time limit at {limit:u}");
                return;
            }

            if (isFirst && end is null)
            {
                log($"squeue shows no time limit for job {Id}; the trials save when Slurm sends a signal");
            }

            await Task.Delay(left < _period ? left : _period, cancel);
        }
    }

    /// <summary>Looks at the task's first process too, because nohup, pipes and Python hide its terminal from this one.</summary>
    private static bool HasTerminal()
    {
        if (!Console.IsInputRedirected || !Console.IsErrorRedirected)
        {
            return true;
        }

        var task = ParseNumber(Environment.GetEnvironmentVariable("SLURM_TASK_PID"));
        return new FileInfo($"/proc/{task}/fd/0").LinkTarget?.StartsWith("/dev/pts/", StringComparison.Ordinal) == true;
    }

    private static long? ParseNumber(string? text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;

    /// <summary>Returns the job's end in seconds since 1970. Null if the job has no limit, or if squeue is missing or doesn't answer.</summary>
    private async Task<long?> AskForEndAsync(CancellationToken cancel)
    {
        var start = new ProcessStartInfo(Programs.Locate("squeue"), ["--noheader", $"--jobs={Id}", "--format=%A %e"])
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment = { ["SLURM_TIME_FORMAT"] = "%s" },
        };
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(TimeSpan.FromSeconds(10));
        try
        {
            var lines = (await Process.RunAndCaptureTextAsync(start, deadline.Token)).StandardOutput;

            // For one job of an array, squeue may list all of them.
            var jobs = lines.Split('\n').Select(line => line.Split(' '));
            return ParseNumber(jobs.FirstOrDefault(words => words[0] == $"{Id}")?[^1]);
        }
        catch (Exception e) when (e is Win32Exception or OperationCanceledException && !cancel.IsCancellationRequested)
        {
            return null;
        }
    }
}
