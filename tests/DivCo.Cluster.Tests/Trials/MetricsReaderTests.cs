using DivCo.Cluster.Trials;
using static DivCo.Cluster.Tests.Trials.MetricsLines;

namespace DivCo.Cluster.Tests.Trials;

public sealed class MetricsReaderTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Path => System.IO.Path.Combine(_folder.Path, "metrics.jsonl");

    [Fact]
    public async Task A_following_reader_gets_each_line_once_even_if_the_trial_goes_back()
    {
        var file = new MetricsFile(Path);
        var reader = new MetricsReader(Path, afterStep: 0);
        Assert.Equal("", await Read(reader));
        await Append(file, 10, 20, 30);
        Assert.Equal("10 20 30", await Read(reader));
        Assert.Equal("", await Read(reader));

        // The trial goes back to step 10 and repeats the steps after it.
        await file.TruncateAfter(10);
        await Append(file, 20);
        Assert.Equal("", await Read(reader));
        await Append(file, 30, 40);
        Assert.Equal("40", await Read(reader));
        await Append(file, 50);
        Assert.Equal("50", await Read(reader));
    }

    [Fact]
    public async Task A_checkpoint_that_is_reported_late_is_not_missed()
    {
        var file = new MetricsFile(Path);
        var reader = new MetricsReader(Path, afterStep: 0);
        await Append(file, 10, 20);
        await Read(reader);
        await file.Append(OfCheckpoint(10, ("diversity", double.NaN)));
        Assert.Equal("10", await Read(reader));
    }

    [Fact]
    public async Task A_late_start_is_recorded_once_and_outlasts_a_return_to_an_earlier_step()
    {
        var metrics = await TrialMetrics.Open(new("t", 0), Path, TimeProvider.System);
        foreach (var step in new[] { 10, 0, 0, 20 })
        {
            await metrics.AddLosses(1, [(step, new() { ["error"] = step })]);
        }

        metrics.Close();
        var reader = new MetricsReader(Path, afterStep: 0);
        Assert.Equal("10 0 20", await Read(reader));

        var file = new MetricsFile(Path);
        await file.TruncateAfter(5);
        Assert.Equal("", await Read(reader));
        Assert.Equal(0, (await file.ReadLatest()).Start!["error"]);
    }

    [Fact]
    public async Task Lines_that_are_longer_than_a_buffer_and_half_written_ones_are_read_when_they_are_whole()
    {
        var reader = new MetricsReader(Path, afterStep: 0);
        var metrics = Enumerable
            .Range(0, 5000)
            .ToDictionary(number => $"a_metric_with_a_long_name_{number}", number => (double)number);
        var line = new MetricsLine("t/0", 10, 1, LineKind.Losses, metrics) { At = DateTimeOffset.UnixEpoch }.Write();
        await File.WriteAllTextAsync(Path, line[..70_000], TestContext.Current.CancellationToken);
        Assert.Equal("", await Read(reader));
        await File.WriteAllTextAsync(Path, line + "\n", TestContext.Current.CancellationToken);
        Assert.Equal("10", await Read(reader));
    }

    public void Dispose() => _folder.Dispose();

    private static async Task Append(MetricsFile file, params int[] steps)
    {
        foreach (var step in steps)
        {
            await file.Append(OfLosses(step, ("loss_d", step)));
        }
    }

    private static async Task<string> Read(MetricsReader reader)
    {
        List<int> steps = [];
        await foreach (var line in reader.Read(TestContext.Current.CancellationToken))
        {
            steps.Add(line.Step);
        }

        return string.Join(' ', steps);
    }
}
