using DivCo.Cli.Commands;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Tests;

/// <summary>The decisions of <c>srun divco run</c>. SlurmTests runs it on a real Slurm.</summary>
public sealed class SlurmJobTests
{
    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 4)]
    public void An_interactive_shell_is_one_task_but_an_srun_in_it_is_not(bool hasTerminal, int tasks)
    {
        Dictionary<string, string> variables = new()
        {
            ["SLURM_JOB_ID"] = "7",
            ["SLURM_STEP_NUM_TASKS"] = "4",
            ["SLURM_PTY_PORT"] = "4000",
        };
        Assert.Equal(tasks, SlurmJob.Read(variables.GetValueOrDefault, hasTerminal)!.Tasks);
    }

    [Fact]
    public async Task The_variables_of_a_job_that_ended_long_ago_are_refused()
    {
        var cancel = TestContext.Current.CancellationToken;
        var old = Read("SLURM_JOB_ID=4000007 SLURM_JOB_END_TIME=1700000000")!;
        var refusal = await Assert.ThrowsAsync<CommandException>(() => old.ThrowIfEndedAsync(cancel));
        Assert.Equal(ExitCode.Usage, refusal.Code);
        Assert.Mentions(refusal.Errors[0], "4000007", "2023-11-14", "unset SLURM_JOB_ID");

        await (old with { FirstEnd = TimeProvider.System.GetUtcNow().ToUnixTimeSeconds() }).ThrowIfEndedAsync(cancel);
        await (old with { FirstEnd = null }).ThrowIfEndedAsync(cancel);
    }

    [Fact]
    public void Only_the_tasks_of_srun_wait_for_each_other()
    {
        Assert.Null(Read("SLURM_CONF=slurm.conf"));
        var script = Read("SLURM_JOB_ID=7 SLURM_PROCID=0 SLURM_NTASKS=8 SLURM_JOB_NUM_NODES=2")!;
        Assert.Equal((0, 1, 2), (script.Rank, script.Tasks, script.Nodes));
        var task = Read("SLURM_JOB_ID=7 SLURM_STEP_ID=0 SLURM_PROCID=5 SLURM_STEP_NUM_TASKS=8 SLURM_NODEID=1")!;
        Assert.Equal((5, 8, 1), (task.Rank, task.Tasks, task.Node));
    }

    [Fact]
    public void Another_step_and_a_requeued_job_do_not_read_old_notes() =>
        Assert.Distinct(
            ((string[])["SLURM_STEP_ID=0", "SLURM_STEP_ID=1", "SLURM_STEP_ID=0 SLURM_RESTART_COUNT=1"]).Select(step =>
                Read($"SLURM_JOB_ID=7 SLURM_STEP_NUM_TASKS=2 {step}")!.Launch
            )
        );

    [Theory]
    [InlineData(60, 15)]
    [InlineData(480, 120)]
    [InlineData(86_400, 120)]
    public void A_short_job_keeps_less_time_for_saving(int seconds, int reserve) =>
        Assert.Equal(TimeSpan.FromSeconds(reserve), SlurmJob.Reserve(TimeSpan.FromSeconds(seconds)));

    /// <param name="tasks">The GPUs that each task sees, one letter for each.</param>
    [Theory]
    [InlineData("ab cd", "cuda:0,1 cuda:0,1")] // one task on each node
    [InlineData("a b c", "cuda:0 cuda:0 cuda:0")] // --gpus-per-task=1
    [InlineData("abcd abcd abcd abcd", "cuda:0 cuda:1 cuda:2 cuda:3")] // --ntasks-per-node=4 --gpus-per-node=4
    [InlineData("abc abc de", "cuda:0,2 cuda:1 cuda:0,1")]
    [InlineData("a a", "cuda:0 cpu:0")]
    public void Each_GPU_goes_to_exactly_one_task(string tasks, string shares)
    {
        var seen = tasks.Split(' ').Select(gpus => gpus.Select((gpu, i) => new VisibleDevice($"{gpu}", i)).ToList());
        Assert.Equal(shares, string.Join(' ', JobRun.Divide([.. seen])));
    }

    [Theory]
    [InlineData("a a a b b b", "cuda:0", 2, "--nodes=2 --ntasks-per-node=1 --gpus-per-node=3")]
    [InlineData("a a", "cuda:0,1", 4, "--nodes=1 --ntasks-per-node=1 --gpus-per-node=4")]
    [InlineData("a a", "cuda:0", 1, null)]
    [InlineData("a b", "cuda:0", 2, null)]
    [InlineData("a a", "cpu:1", 2, null)]
    public void Tasks_that_divide_the_GPUs_of_a_trial_on_one_node_get_a_better_line(
        string hosts,
        string share,
        int workers,
        string? line
    )
    {
        var tasks = hosts.Split(' ').Select(host => (host, DeviceChoice.Parse(share)!));
        Assert.Equal(line, JobRun.FindSlowLayout(tasks, workers)?.Split("#SBATCH ")[^1]);
    }

    [Fact]
    public void A_task_is_lost_after_a_minute_of_polls_without_a_touch_whatever_its_clock_says()
    {
        var note = new TaskNote("south");
        var time = DateTime.UnixEpoch;
        var quiet = Enumerable.Range(0, 121).Aggregate(new JobTask(1), (task, _) => task.See(note, time));
        Assert.False(quiet.IsGone);
        Assert.True(quiet.See(note, time).IsSilent);
        Assert.True(quiet.Miss().IsSilent);
        Assert.False(quiet.See(note, time.AddHours(-1)).Miss().IsGone);
        Assert.True(quiet.See(note with { HasEnded = true }, time) is { IsGone: true, IsSilent: false });
    }

    private static SlurmJob? Read(string environment) =>
        SlurmJob.Read(name =>
            environment.Split(' ').Select(pair => pair.Split('=')).FirstOrDefault(pair => pair[0] == name)?[1]
        );
}
