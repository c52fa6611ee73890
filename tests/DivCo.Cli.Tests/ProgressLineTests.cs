using DivCo.Api.V1;
using DivCo.Cli.Output;
using Microsoft.Extensions.Time.Testing;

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

    private readonly FakeTimeProvider _time = new();
    private readonly SweepLines _lines;

    public ProgressLineTests()
    {
        _lines = new SweepLines(_time);
        First.State = State.Running;
        First.Start = "trains on 2 devices";
    }

    private Trial First => _sweep.Status.Trials[0];

    [Fact]
    public void The_metrics_of_a_checkpoint_are_in_its_line_and_not_in_that_of_a_later_step()
    {
        var lines = Take();
        Assert.Contains("photos/0 step 30/40 loss_g 5", lines);
        Assert.Contains("photos/0 checkpoint step-20 image_distance 2", lines);
    }

    [Fact]
    public void A_line_has_the_values_of_a_loops_training_under_their_names_and_only_the_goal_of_its_validation()
    {
        _sweep.Status.State = State.Running;
        _sweep.Spec.Trial = new() { Module = "train.py:main" };
        _sweep.Spec.Goal.Clear();
        _sweep.Spec.Goal.Add(new Metric { Name = "val/acc" });
        First.Metrics.Clear();
        First.Metrics.Add(
            new Dictionary<string, double>
            {
                ["loss"] = 1,
                ["loss_g"] = 3,
                ["precision"] = 4,
                ["loss_val"] = 5,
                ["val/acc"] = 2,
                ["samples_per_s"] = 7,
            }
        );
        First.ValidationMetrics.Add(["loss_val", "val/acc"]);
        var lines = new SweepLines(_time, isBrief: true).Take(_sweep);
        Assert.Equal(2, lines.Count);
        Assert.Mentions(
            lines[1].Text,
            "step 30/40 loss 1 loss_g 3 precision 4 samples_per_s 7",
            "val/acc 2",
            "validation"
        );
    }

    [Fact]
    public void A_line_names_the_step_of_the_goals_value()
    {
        _sweep.Status.State = State.Running;
        _sweep.Spec.Goal.Add(new Metric { Name = "image_distance" });
        First.BestStep = 10;
        var lines = new SweepLines(_time, isBrief: true).Take(_sweep);
        Assert.Mentions(lines[1].Text, "step 30/40", "image_distance 2 at step 10");
    }

    [Fact]
    public void A_hundred_values_of_a_loop_give_a_short_line_that_ends_with_the_speed()
    {
        _sweep.Status.State = State.Running;
        _sweep.Spec.Trial = new() { Module = "train.py:main" };
        First.Metrics.Clear();
        First.Metrics.Add(Enumerable.Range(100, 100).ToDictionary(index => $"v{index}", _ => 1.0));
        First.Metrics["samples_per_s"] = 7;
        var lines = new SweepLines(_time, isBrief: true).Take(_sweep);
        Assert.Mentions(lines[1].Text, "step 30/40 v100 1", "v107 1 samples_per_s 7", "92 more");
    }

    [Fact]
    public void Progress_comes_twice_a_minute_and_at_the_end_while_quorums_and_the_queue_have_no_lines()
    {
        var queued = _sweep.Status.Trials[1];
        queued.State = State.Queued;
        Take();
        List<string> lines = [];
        for (var second = 1; second <= 70; second++)
        {
            First.Step++;
            First.Epoch++;
            First.Reason = $"quorum {second}";
            queued.Waiting = $"place {second}";
            _sweep.Status.Reason = $"{second} queued";
            lines.AddRange(Take(seconds: 1));
        }

        First.State = State.CutShort;
        lines.AddRange(Take());
        Assert.Equal(4, lines.Count);
        Assert.Mentions(string.Join('\n', lines), "step 60/", "step 90/", "step 100/", "cut short");
    }

    [Fact]
    public void Each_lost_worker_is_named_once_and_so_is_the_new_start()
    {
        Take();
        for (var loss = 1; loss <= 2; loss++)
        {
            First.Incidents.Add("a/cpu0 was lost");
            First.IncidentCount++;
            Assert.Mentions(Assert.Single(Take()), "a/cpu0 was lost");
            First.Epoch++;
            Assert.Mentions(Assert.Single(Take()), First.Start);
            Assert.Empty(Take(seconds: 60));
        }
    }

    [Theory]
    [InlineData("", 1)]
    [InlineData("trains on 1 device", 0)]
    public void A_loss_before_the_command_is_named_only_while_the_trial_still_waits(string start, int warnings)
    {
        First.Start = start;
        First.Incidents.Add(["a/cpu0 was lost", "b/cpu0 was lost"]);
        First.IncidentCount = 2;
        var named = Take().Where(line => line.Contains("was lost", StringComparison.Ordinal));
        Assert.Equal(Enumerable.Repeat("photos/0 warning: b/cpu0 was lost", warnings), named);
        Assert.Empty(Take());
    }

    [Fact]
    public void A_search_shows_a_traceback_at_once_and_once()
    {
        _sweep.Spec = new()
        {
            Limits = new() { MaxTrials = 1 },
            Confirm = true,
        };
        Take();
        First.State = State.Failed;
        First.Reason = "step 3: KeyError\nTraceback";
        Assert.Mentions(Assert.Single(Take()), "step 3", "Traceback");
        Assert.Empty(Take(seconds: 60));
    }

    [Fact]
    public void A_failure_is_shown_even_if_the_progress_is_hidden()
    {
        Take();
        First.State = State.Failed;
        First.Reason = "KeyError";
        var line = Assert.Single(_lines.Take(_sweep));
        Assert.Equal(new(MessageKind.Notice, "photos/0 failed: KeyError"), line);
    }

    [Theory]
    [InlineData(State.Queued)]
    [InlineData(State.Running)]
    public void A_wait_is_explained_when_it_becomes_long_and_a_problem_at_once(State state)
    {
        Take();
        First.State = state;
        First.Waiting = "waits for its turn";
        Assert.Empty(Take());
        Assert.Mentions(Assert.Single(Take(seconds: 30)), "its turn");
        Assert.Empty(Take(seconds: 30));

        First.Waiting = "the disk is full";
        First.HasProblem = true;
        Assert.Mentions(Assert.Single(Take()), "disk");
        First.Waiting = "the disk has been full for 1 s";
        Assert.Empty(Take(seconds: 1));
    }

    [Fact]
    public void A_slow_start_gets_one_line_which_leaves_the_quorums_to_why()
    {
        First.Start = "";
        First.Reason = "quorum 1";
        Take();
        var line = Assert.Single(Take(seconds: 30));
        Assert.Mentions(line, "starting", "divco why photos/0");
        Assert.DoesNotContain("quorum", line, StringComparison.Ordinal);

        First.Reason = "quorum 2";
        Assert.Empty(Take(seconds: 30));
    }

    [Fact]
    public void Further_warnings_and_warnings_do_not_repeat_the_earlier_ones()
    {
        First.Warning = "first";
        First.UnusualReasons.Add("torn");
        Take();
        First.Warning = "first; second";
        First.UnusualReasons.Add("lower tau");
        Assert.Equal(["photos/0 second", "photos/0 warning: lower tau"], Take());
    }

    [Fact]
    public void A_trial_that_goes_back_says_so()
    {
        Take();
        First.Step = 20;
        Assert.Mentions(Assert.Single(Take()), "photos/0", "step 30", "repeats");
    }

    [Fact]
    public void Other_commands_print_their_progress_twice_a_minute_too()
    {
        using var messages = new StringWriter();
        var terminal = new Terminal(TextWriter.Null, messages, live: false) { Time = _time };
        for (var second = 0; second < 80; second++)
        {
            terminal.ShowProgress("generating", second / 120.0);
            _time.Advance(TimeSpan.FromSeconds(1));
        }

        Assert.Equal("generating: 25 %\ngenerating: 50 %\n", $"{messages}");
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
        terminal.WriteSweep(_sweep, new());
        var line = Assert.Single($"{messages}".Split('\n', StringSplitOptions.RemoveEmptyEntries));
        Assert.Mentions(line, "progress", "rank", "photos/1", "photos/0");
    }

    [Theory]
    [InlineData("minimize", true)]
    [InlineData("maximize", false)]
    public void The_last_table_says_why_a_better_value_of_an_earlier_step_is_not_the_best(string goal, bool isExplained)
    {
        _sweep.Spec.Goal.Clear();
        _sweep.Spec.Goal.Add(new Metric { Name = "image_distance", Direction = goal });
        _sweep.Status.Trials[1].Value = 2;
        First.State = State.Stopped;
        First.Value = 1;
        First.Checkpoint.Step = 10;
        _sweep.Status.Trials[1].Checkpoint.Step = 20;
        using var output = new StringWriter();
        new Terminal(output, TextWriter.Null, live: false).WriteSummary(_sweep);
        Assert.Equal(isExplained, $"{output}".Contains("fewer steps", StringComparison.Ordinal));
    }

    private List<string> Take(int seconds = 0)
    {
        _time.Advance(TimeSpan.FromSeconds(seconds));
        return _lines.Take(_sweep.Clone()).ConvertAll(line => line.Text);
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
