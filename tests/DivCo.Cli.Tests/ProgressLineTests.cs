using DivCo.Cli.Output;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Tests;

/// <summary>What a log file or a Python script shows of a sweep.</summary>
public sealed class ProgressLineTests
{
    private readonly Sweep _sweep = new()
    {
        Id = "photos",
        Spec = new SweepSpec(),
        Status = new SweepStatus { Best = "photos/1", Trials = { CreateTrial(0, rank: 2), CreateTrial(1, rank: 1) } },
    };

    [Fact]
    public void The_metrics_of_a_checkpoint_are_in_its_line_and_not_in_that_of_a_later_step()
    {
        var lines = SweepEvents.Diff(null, _sweep).Select(message => $"{message}").ToList();
        Assert.Contains("photos/0 step 30/40 loss_g 5", lines);
        Assert.Contains(lines, line => line.EndsWith("step-20 image_distance 2", StringComparison.Ordinal));
    }

    [Fact]
    public void A_further_remark_does_not_repeat_the_earlier_ones()
    {
        _sweep.Status.Trials[0].Remark = "first";
        var after = _sweep.Clone();
        after.Status.Trials[0].Remark = "first; second";
        Assert.Equal("photos/0 second", $"{Assert.Single(SweepEvents.Diff(_sweep, after))}");
    }

    [Fact]
    public void A_trial_that_goes_back_says_so()
    {
        var after = _sweep.Clone();
        after.Status.Trials[0].State = State.Running;
        after.Status.Trials[0].Step = 20;
        Assert.Mentions(
            string.Join('\n', SweepEvents.Diff(_sweep, after)),
            "photos/0",
            "step 30",
            "repeats",
            "step 20/40"
        );
    }

    [Fact]
    public void A_caller_that_reads_JSON_gets_the_last_table_as_one_message()
    {
        using var messages = new StringWriter();
        var terminal = new Terminal(TextWriter.Null, messages, live: false)
        {
            Format = OutputFormat.Json,
            MessageFormat = OutputFormat.Json,
        };
        terminal.WriteSweep(_sweep);
        var line = Assert.Single($"{messages}".Split('\n', StringSplitOptions.RemoveEmptyEntries));
        Assert.Mentions(line, "progress", "photos/1", "best", "photos/0");
    }

    private static Trial CreateTrial(int index, int rank) =>
        new()
        {
            Id = $"photos/{index}",
            State = State.Stopped,
            Step = 30,
            Steps = 40,
            Rank = rank,
            Value = rank,
            Metrics = { ["loss_g"] = 5, ["image_distance"] = rank },
            Checkpoint = new Checkpoint
            {
                Name = "step-20",
                Path = "step-20",
                Metrics = { ["image_distance"] = rank },
            },
        };
}
