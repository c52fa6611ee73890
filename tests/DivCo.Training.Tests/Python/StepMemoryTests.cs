using DivCo.Training.Hardware;
using DivCo.Training.Python;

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

    [Theory]
    [InlineData(true, 1, true, 19)]
    [InlineData(true, 8, false, 26)]
    [InlineData(true, 8, true, 58)]
    [InlineData(false, 2, true, 36)]
    public void GPUs_share_one_copy_of_the_state(bool isOnGpu, int workers, bool usesGrpc, int gibibytes) =>
        Assert.Equal(gibibytes * Gib, (_billion with { IsOnGpu = isOnGpu }).CountBytes(workers, usesGrpc));

    [Theory]
    [InlineData(1, 1, 8)]
    [InlineData(3, 3, 8)]
    [InlineData(2, 4, 4)]
    [InlineData(2, null, 2)]
    public void Each_shard_of_an_iteration_has_a_child_and_the_sums_of_an_audit(int here, int? all, int shards)
    {
        var memory = _billion with { Shards = 8, AllWorkers = all };
        Assert.Equal(18 + (5 * shards), memory.CountBytes(here, usesGrpc: false) / Gib);
        Assert.Mentions(memory.FindOutOfMemory(24 * Gib, here, usesGrpc: false)!, $"{shards} shards", "at most 1 ");
    }

    [Fact]
    public void With_FSDP_only_shard_0_has_the_whole_weights()
    {
        var plain = _billion with { Shards = 8, GradientBytes = 0 };
        var split = plain with { WholeBytes = 4 * Gib };
        Assert.Equal(20 * Gib, split.CountBytes(8, usesGrpc: true) - plain.CountBytes(8, usesGrpc: true));
    }

    [Fact]
    public void An_oom_names_only_the_fixes_that_help()
    {
        Assert.Null(Find(58));
        Assert.Mentions(Find(40)!, "8 workers", "--mem", "resources.route: direct", "resources.workers: 4");
        Assert.DoesNotContain("resources.route", Find(20), StringComparison.Ordinal);
        Assert.DoesNotContain("resources.", Find(18), StringComparison.Ordinal);

        static string? Find(int gibibytes) => _billion.FindOutOfMemory(gibibytes * Gib, workers: 8, usesGrpc: true);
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
