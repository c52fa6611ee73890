namespace DivCo.Cli.LocalCluster;

/// <summary>A task of a job, as another task sees it.</summary>
/// <param name="Note">Null until the task has written its note.</param>
/// <param name="Misses">
/// Number of polls since the note was last touched. Unlike a clock, this number doesn't grow while the file system hangs or the job is suspended.
/// </param>
internal sealed record JobTask(int Rank, TaskNote? Note = null, DateTime Touched = default, int Misses = 0)
{
    public static readonly TimeSpan PollPeriod = TimeSpan.FromSeconds(0.5);

    public bool IsSilent => Note?.HasEnded != true && Misses * PollPeriod > ServerGroup.OutageTimeout;

    public bool IsGone => Note?.HasEnded == true || IsSilent;

    public JobTask Miss() => this with { Misses = Misses + 1 };

    public JobTask See(TaskNote? note, DateTime touched) =>
        new(Rank, note, touched, touched == Touched ? Misses + 1 : 0);

    /// <summary>Returns what happened to a task that is gone.</summary>
    public string Describe() =>
        Note switch
        {
            null =>
                $"task {Rank} hasn't appeared in the results folder; all tasks must run the same command, and all nodes must share the folder; to train in this task alone, set SLURM_STEP_NUM_TASKS=1",
            { HasEnded: true } => $"task {Rank} on {Note.Host} has ended",
            _ => $"task {Rank} on {Note.Host} has been silent for {ServerGroup.OutageTimeout.TotalSeconds} s",
        };
}
