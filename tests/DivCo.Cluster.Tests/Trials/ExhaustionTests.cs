using DivCo.Cluster.Trials;
using DivCo.Platform;

namespace DivCo.Cluster.Tests.Trials;

public sealed class ExhaustionTests
{
    private const long Gigabyte = 1_000_000_000;

    private readonly TrialUse[] _uses =
    [
        new("wide/0", Workers: 4, 8 * Gigabyte),
        new("greedy/0", Workers: 1, 6 * Gigabyte),
    ];

    [Theory]
    [InlineData(16, 0, "greedy/0")]
    [InlineData(16, 1, null)]
    [InlineData(64, 0, null)]
    public void The_trial_with_the_most_memory_for_each_worker_ends_unless_others_hold_it(
        int total,
        int free,
        string? ended
    ) => Assert.Equal(ended, Exhaustion.Find(_uses, new MemoryLevel(total * Gigabyte, free * Gigabyte), "a")?.TrialId);

    [Theory]
    [InlineData(50, 13, "greedy/0")]
    [InlineData(50, 14, null)]
    [InlineData(50, null, null)]
    [InlineData(0, null, "greedy/0")]
    public void Scratch_folders_end_at_their_limit_or_that_of_the_disk(int free, int? limit, string? ended) =>
        Assert.Equal(
            ended,
            Exhaustion.Find(_uses, new DiskLevel(100 * Gigabyte, free * Gigabyte), limit * Gigabyte, "a")?.TrialId
        );

    [Fact]
    public void A_disk_that_others_have_filled_ends_no_trial() =>
        Assert.Null(Exhaustion.Find([new("t/0", 1, 4096)], new DiskLevel(100 * Gigabyte, 0), limit: null, "a"));
}
