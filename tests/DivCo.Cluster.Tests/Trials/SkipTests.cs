using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Trials;

public sealed class SkipTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private TrialFolders Folders => new(_folder.Path);

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task A_skip_that_is_reported_again_is_listed_once_and_keeps_its_explanation()
    {
        var first = await Open();
        await first.AddSkips([Skip(7), Skip(9, "the cause")]);
        var second = await Open();
        await second.AddSkips([Skip(3), Skip(7, "a late cause"), Skip(9)]);

        Assert.Equal([Skip(3), Skip(7, "a late cause"), Skip(9, "the cause")], SkipFile.Read(Folders.Skips));
        Assert.Mentions(second.FirstSkip, "3", "g", "take-3.wav");
    }

    /// <summary>With two updates in each step, 13 updates end in the middle of step 7. Its first update isn't repeated.</summary>
    [Theory]
    [InlineData(0, 0)]
    [InlineData(12, 1)]
    [InlineData(13, 2)]
    public async Task A_trial_that_goes_back_forgets_the_skips_that_it_will_repeat(long updates, int left)
    {
        var metrics = await Open();
        await metrics.AddSkips([Skip(6), Skip(7), Skip(8)]);

        var source = new QuorumSource(null, null, new QuorumCommit(1, updates, ""));
        await metrics.TruncateToSource(new QuorumState { Epoch = 2, Source = source }, updatesPerStep: 2);
        metrics.Close();

        Assert.Equal(left, SkipFile.Read(Folders.Skips).Count);
    }

    [Fact]
    public void The_list_is_bounded_but_has_room_for_late_explanations()
    {
        var many = SkipList.Merge(Enumerable.Range(1, 1000).Select(step => Skip(step)), [Skip(5000, "the cause")]);
        Assert.Equal([.. Enumerable.Range(1, SkipList.MaxCount), 5000], many.Select(skip => skip.Step));

        var large = Enumerable.Range(1, 9).Select(step => Skip(step, new string('x', SkipList.MaxBytes / 3)));
        Assert.Equal(2, SkipList.Merge([], large).Count);
    }

    [Fact]
    public async Task Diagnostic_metrics_reach_the_history_but_not_the_latest_values_that_tables_show()
    {
        var reported = new Dictionary<string, double>
        {
            ["loss_g"] = 1,
            ["max/loss_g"] = 2,
            ["grad_norm/G"] = 3,
            ["skipped_updates"] = 4,
        };
        var metrics = await Open();
        await metrics.AddLosses(1, [(10, reported)]);
        metrics.Close();

        Assert.Equal(["loss_g", "skipped_updates"], metrics.Latest.Keys.Order());
        var lines = new MetricsReader(Folders.Metrics, afterStep: 0).Read(TestContext.Current.CancellationToken);
        Assert.Equal(reported, (await lines.SingleAsync(TestContext.Current.CancellationToken)).Metrics);
    }

    private static TrialSkip Skip(int step, string explanation = "") =>
        new()
        {
            Step = step,
            Update = "g",
            Examples = { $"take-{step}.wav" },
            Explanation = explanation,
        };

    private Task<TrialMetrics> Open() => TrialMetrics.Open(TrialId.Parse("s/0"), Folders.Metrics, TimeProvider.System);
}
