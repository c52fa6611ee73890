using DivCo.Loops;
using DivCo.Platform;

namespace DivCo.Training.Tests.Python;

public sealed class StepMemoryTests
{
    private const long Gib = 1 << 30;

    private static readonly StepMemory _billion = new()
    {
        IsOnGpu = true,
        ModuleBytes = 4 * Gib,
        StateBytes = 16 * Gib,
        GradientBytes = 4 * Gib,
        ChildBytes = Gib,
        SharedBytes = 2 * Gib,
    };

    [Fact]
    public void One_shard_has_a_child_and_one_copy_of_the_state() => Assert.Equal(19 * Gib, _billion.CountBytes(1));

    [Theory]
    [InlineData(1, 1, 8)]
    [InlineData(3, 3, 8)]
    [InlineData(2, 4, 4)]
    [InlineData(2, null, 2)]
    public void Each_shard_has_a_child_and_the_sums_of_an_audit(int here, int? all, int shards)
    {
        var memory = _billion with { Shards = 8, AllWorkers = all };
        Assert.Equal(18 + (5 * shards), memory.CountBytes(here) / Gib);
        Assert.Mentions(memory.FindOutOfMemory(24 * Gib, here)!, $"{shards} shards", "at most 1 ");
    }

    [Theory]
    [InlineData(64, 83, true)]
    [InlineData(63, 999, false)]
    [InlineData(999, 82, false)]
    public void A_second_copy_needs_four_times_its_size_in_the_machine_and_in_the_job(int free, int job, bool fits) =>
        Assert.Equal(fits, _billion.HasRoomForCopy(free * Gib, job * Gib));

    [Fact]
    public void An_oom_names_only_the_fixes_that_help()
    {
        Assert.Null(Find(59));
        Assert.Mentions(Find(40)!, "8 shards", "--mem", "trial.shards.data to at most 4");
        Assert.DoesNotContain("trial.shards", Find(20), StringComparison.Ordinal);

        static string? Find(int gibibytes) =>
            (_billion with { Shards = 8 }).FindOutOfMemory(gibibytes * Gib, workers: 8);
    }

    [Theory]
    [InlineData(null, null, null)]
    [InlineData("4096", null, 4 * Gib)]
    [InlineData(null, "1024", 8 * Gib)]
    [InlineData("0", null, null)]
    [InlineData("1", null, null)]
    [InlineData("much", null, null)]
    public void A_Slurm_job_has_the_memory_that_it_has_asked_for(string? perNode, string? perCpu, long? expected)
    {
        Dictionary<string, string?> variables = new()
        {
            ["SLURM_MEM_PER_NODE"] = perNode,
            ["SLURM_MEM_PER_CPU"] = perCpu,
            ["SLURM_CPUS_ON_NODE"] = "8",
        };
        Assert.Equal(expected, HostMemory.ReadSlurmLimit(name => variables[name]));
    }
}
