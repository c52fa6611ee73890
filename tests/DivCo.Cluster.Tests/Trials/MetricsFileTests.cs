using DivCo.Cluster.Trials;
using static DivCo.Cluster.Tests.Trials.MetricsLines;

namespace DivCo.Cluster.Tests.Trials;

public sealed class MetricsFileTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Path => System.IO.Path.Combine(_folder.Path, "trials", "metrics.jsonl");

    [Fact]
    public async Task A_repeated_line_is_written_once()
    {
        var file = new MetricsFile(Path);
        await Append(file, 2, 4, 4, 6);
        Assert.Equal(3, Lines().Length);

        // If a process dies before it acknowledges a line, the line is sent again. It must still be written only once.
        await Append(new MetricsFile(Path), 6, 8);
        Assert.Equal(4, Lines().Length);
        Assert.Equal((8, 8.0), await Last());
    }

    [Theory]
    [InlineData("{\"trial\":\"t/0\",\"st")]
    [InlineData("\0\0\0")]
    public async Task An_incomplete_line_is_removed_before_the_next_one(string torn)
    {
        await Append(new MetricsFile(Path), 2, 4);
        File.AppendAllText(Path, torn);
        Assert.Equal((4, 4.0), await Last());
        await Append(new MetricsFile(Path), 4, 6);
        Assert.Equal(3, Lines().Length);
        Assert.DoesNotContain(torn + "{", File.ReadAllText(Path));
        Assert.Equal((6, 6.0), await Last());
    }

    [Fact]
    public async Task A_line_that_could_not_be_written_is_written_later()
    {
        Directory.CreateDirectory(Path);
        var file = new MetricsFile(Path);
        await Assert.ThrowsAnyAsync<UnauthorizedAccessException>(() => Append(file, 2));
        Directory.Delete(Path);
        await Append(file, 2, 4);
        Assert.Equal(2, Lines().Length);
    }

    [Fact]
    public async Task After_a_cut_the_steps_are_written_again()
    {
        var file = new MetricsFile(Path);
        await Append(file, 2, 4, 6);
        await file.TruncateAfter(2);
        await file.TruncateAfter(2);
        await Append(file, 4, 6);
        Assert.Equal([2, 4, 6], Lines().Select(line => int.Parse(line.Split("\"step\":")[1].Split(',')[0], null)));
    }

    [Fact]
    public async Task Lines_of_a_replaced_activation_are_dropped()
    {
        var first = new MetricsFile(Path);
        var second = new MetricsFile(Path);
        await Report(first, epoch: 1, 1, 2, 3);

        // A second activation of the trial's grain starts quorum epoch 2, with a new set of
        // workers, after step 2. The first activation doesn't know that yet and still writes.
        await second.TruncateAfter(2);
        await Report(first, epoch: 1, 4);
        await Report(second, epoch: 2, 3, 4);
        await Report(first, epoch: 1, 5);

        Assert.Equal(["1 of 1", "2 of 1", "3 of 2", "4 of 2"], Lines().Select(Words));
        Assert.Equal(4, (await new MetricsFile(Path).ReadLatest()).Step);
    }

    /// <summary>The file starts with 64 GiB of zeros (as a sparse file), which would take too long to read.</summary>
    [Fact]
    public async Task Of_a_long_file_only_the_end_is_read()
    {
        Directory.CreateDirectory(System.IO.Path.GetDirectoryName(Path)!);
        using (var file = File.OpenHandle(Path, FileMode.CreateNew, FileAccess.Write))
        {
            RandomAccess.Write(file, "\n{}\n"u8, 64L << 30);
        }

        await Append(new MetricsFile(Path), 2, 4, 6);
        Assert.True(new FileInfo(Path).Length > 64L << 30);
        Assert.Equal((6, 6.0), await Last().WaitAsync(TimeSpan.FromSeconds(30), TestContext.Current.CancellationToken));
    }

    /// <summary>
    /// A checkpoint is reported once it's safely on disk, so its line may come after those of later
    /// steps. If the lines of these later steps are dropped, the checkpoint's line must stay.
    /// </summary>
    [Fact]
    public async Task A_cut_keeps_each_line_up_to_its_step_wherever_it_lies()
    {
        var file = new MetricsFile(Path);
        await Append(file, 2, 4, 6);
        await file.Append(OfCheckpoint(4, ("recall", 1)));
        await Append(file, 8);
        foreach (var _ in (int[])[1, 2])
        {
            await file.TruncateAfter(4);
            Assert.Equal([2, 4, 4], Steps());
            Assert.Contains("recall", Lines()[^1]);
        }

        await Append(file, 6);
        await file.TruncateAfter(0);
        await Append(file, 2);
        Assert.Equal([2], Steps());
    }

    public void Dispose() => _folder.Dispose();

    private IEnumerable<int> Steps() =>
        Lines().Select(line => System.Text.Json.JsonElement.Parse(line).GetProperty("step").GetInt32());

    private static Task Append(MetricsFile file, params int[] steps) => Report(file, 1, steps);

    private static async Task Report(MetricsFile file, uint epoch, params int[] steps)
    {
        foreach (var step in steps)
        {
            await file.Append(OfLosses(step, ("loss", step)) with { Epoch = epoch });
        }
    }

    private static string Words(string line)
    {
        var entry = System.Text.Json.JsonElement.Parse(line);
        return $"{entry.GetProperty("step").GetInt32()} of {entry.GetProperty("epoch").GetInt32()}";
    }

    private async Task<(int, double)> Last()
    {
        var latest = await new MetricsFile(Path).ReadLatest();
        return (latest.Step, latest.Values["loss"]);
    }

    private string[] Lines() => File.ReadAllLines(Path);
}
