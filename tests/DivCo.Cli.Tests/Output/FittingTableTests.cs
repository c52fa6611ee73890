using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using Spectre.Console;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Cli.Tests.Output;

/// <summary>Tables in narrow terminals: columns are left out, numbers aren't truncated, and every row takes one line.</summary>
public sealed class FittingTableTests
{
    [Theory]
    [InlineData(40)]
    [InlineData(80)]
    [InlineData(150)]
    [InlineData(1000)]
    public void Every_line_fits_and_the_trials_take_a_line_each(int width)
    {
        var sweep = Sweep(trials: 5);
        var writer = new StringWriter();
        var console = AnsiConsole.Create(
            new AnsiConsoleSettings { Out = new AnsiConsoleOutput(writer), Ansi = AnsiSupport.No }
        );
        console.Profile.Width = width;
        console.Write(SweepTables.RenderProgress(sweep, width, height: 30));
        var lines = writer.ToString().Split('\n');
        Assert.All(lines, line => Assert.InRange(line.Length, 0, width));
        Assert.Equal(5, lines.Count(line => line.Contains("120000/400000", StringComparison.Ordinal)));
        Assert.Equal(width >= 80, writer.ToString().Contains("0.1235", StringComparison.Ordinal));
    }

    [Fact]
    public void A_terminal_with_few_lines_shows_running_trials_and_counts_the_others()
    {
        var sweep = Sweep(trials: 60);
        sweep.Status.Trials[50].State = State.Running;
        var writer = new StringWriter();
        var console = AnsiConsole.Create(
            new AnsiConsoleSettings { Out = new AnsiConsoleOutput(writer), Ansi = AnsiSupport.No }
        );
        console.Profile.Width = 100;
        console.Write(SweepTables.RenderProgress(sweep, 100, height: 24));
        Assert.InRange(writer.ToString().Split('\n').Length, 1, 24);
        Assert.Contains(" 50 ", writer.ToString(), StringComparison.Ordinal);
        Assert.Contains("and 44 more trials", writer.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void The_summary_of_a_finished_sweep_fits_one_screen_and_shows_the_best_trials()
    {
        var sweep = Sweep(trials: 60);
        sweep.Status.Best = sweep.Status.Trials[50].Id;
        foreach (var (trial, i) in sweep.Status.Trials.Select((trial, i) => (trial, i)))
        {
            trial.Rank = i == 50 ? 1 : 61 - i;
            trial.Sample = $"/results/{i}.png";
        }

        var person = new StringWriter();
        var file = new StringWriter();
        new Terminal(person, TextWriter.Null, live: true).WriteSummary(sweep);
        new Terminal(file, TextWriter.Null, live: false).WriteSummary(sweep);
        Assert.InRange(person.ToString().Split('\n').Length, 10, 24);
        Assert.All(
            (string[])["/50 ", "/59 ", "50.png", "more trials, and all checkpoints and pictures: divco get"],
            words => Assert.Contains(words, person.ToString(), StringComparison.Ordinal)
        );
        Assert.DoesNotContain("/3 ", person.ToString(), StringComparison.Ordinal);
        Assert.Contains("/results/3.png", file.ToString(), StringComparison.Ordinal);
    }

    /// <summary>Tests the summary after <c>divco run</c>, in a terminal and in a file.</summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void After_a_run_only_the_best_trials_files_are_named(bool live)
    {
        var sweep = Sweep(trials: 3);
        sweep.Status.Best = sweep.Status.Trials[1].Id;
        foreach (var (i, trial) in sweep.Status.Trials.Index())
        {
            trial.State = State.Succeeded;
            trial.Sample = $"/results/{i}.png";
            trial.Checkpoint = new Checkpoint { Path = $"/results/{i}/step-1" };
        }

        sweep.Status.Trials[2].State = State.Failed;
        sweep.Status.Trials[2].Reason = "loss_adv became NaN";
        var output = new StringWriter();
        new Terminal(output, TextWriter.Null, live).WriteSweep(sweep, new());
        Assert.All((string[])["/results/1.png", "/results/1/step-1", "loss_adv became NaN", $"get {sweep.Id}"], words =>
            Assert.Contains(words, output.ToString(), StringComparison.Ordinal)
        );
        Assert.DoesNotContain("/results/0", output.ToString(), StringComparison.Ordinal);
        Assert.DoesNotContain("/results/2", output.ToString(), StringComparison.Ordinal);
    }

    /// <summary>A collapsed trial may train to its end, and then its state is succeeded.</summary>
    [Theory]
    [InlineData(State.Succeeded, "finished 200 steps; collapsed at step 120: images of one class are nearly identical")]
    [InlineData(State.Running, "")]
    public void A_collapse_is_reported_while_the_trial_runs_and_afterwards(State state, string reason)
    {
        var sweep = Sweep(trials: 1);
        var trial = sweep.Status.Trials[0];
        trial.State = state;
        trial.Reason = reason;
        trial.Step = state == State.Succeeded ? trial.Steps : trial.Step;
        trial.Devices.Add("north/cpu0");
        trial.Collapse = new Collapse { Step = 120, Reason = "images of one class are nearly identical" };
        var live = new StringWriter();
        var summary = new StringWriter();
        var console = AnsiConsole.Create(
            new AnsiConsoleSettings { Out = new AnsiConsoleOutput(live), Ansi = AnsiSupport.No }
        );
        console.Profile.Width = 200;
        console.Write(SweepTables.RenderProgress(sweep, 200, height: 24));
        new Terminal(summary, TextWriter.Null, live: false).WriteSummary(sweep);

        const string Text = "collapsed at step 120: images of one class are nearly identical";
        Assert.Contains($"{trial.Id}: {Text}", live.ToString(), StringComparison.Ordinal);
        Assert.Matches($"{trial.Id}  {state.Describe()} *{Text}", summary.ToString());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void The_last_table_fits_120_columns_and_has_everything_that_was_searched(bool isAfterRun)
    {
        var sweep = Sweep(trials: 2);
        sweep.Spec.Trial = new TrialSpec { Module = "train.py:Step" };
        sweep.Spec.Goal.Add(new Metric { Name = "second_goal" });
        foreach (var (index, trial) in sweep.Status.Trials.Index())
        {
            trial.Metrics["second_goal"] = 770 + index;
            trial.Parameters["seed"] = Value.ForNumber(1_234_560 + index);
            trial.Parameters["arguments.prompt"] = Value.ForString(new string('x', 200) + $"end{index}");
            for (var i = 0; i < 12; i++)
            {
                trial.Parameters[$"arguments.a_long_name_{i}"] = Value.ForString($"value-{i}-{index}");
                trial.Metrics[$"loss_with_a_long_name_{i}"] = i;
            }
        }

        var output = new StringWriter();
        new Terminal(output, TextWriter.Null, live: false).WriteSummary(sweep, onlyBest: isAfterRun);
        var text = output.ToString();
        Assert.All(text.Split('\n'), line => Assert.InRange(line.Length, 0, 120));
        Assert.All(Enumerable.Range(0, 12), i => Assert.Mentions(text, $"value-{i}-0", $"value-{i}-1"));
        Assert.Mentions(text, "771", "end0", "end1", "1234560", "1234561");
        Assert.Mentions(text, isAfterRun ? "more metrics" : "loss_with_a_long_name_9");
    }

    [Fact]
    public void Queued_trials_do_not_count_as_started()
    {
        var sweep = Sweep(trials: 3);
        sweep.Status.Trials[2].State = State.Queued;
        sweep.Status.Trials[2].Step = 0;
        var live = new StringWriter();
        new Terminal(live, TextWriter.Null, live: false)
            .CreateConsole()
            .Write(SweepTables.RenderProgress(sweep, 200, 24));
        Assert.Matches(@" 2 of \d+ trials", live.ToString());
    }

    [Fact]
    public void A_trial_that_failed_because_of_NaN_has_one_reason()
    {
        var sweep = Sweep(trials: 1);
        var trial = sweep.Status.Trials[0];
        trial.State = State.Failed;
        trial.Reason = "loss_adv became NaN at step 5";
        trial.Collapse = new Collapse { Step = 5, Reason = "loss_adv became NaN or infinite" };
        var summary = new StringWriter();
        new Terminal(summary, TextWriter.Null, live: false).WriteSummary(sweep);
        Assert.Contains("loss_adv became NaN at step 5\n", summary.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void The_remaining_time_includes_trials_that_have_not_started_yet()
    {
        var sweep = Sweep(trials: 2);
        sweep.Spec.Limits = new Limits { MaxTrials = 4 };
        sweep.Spec.Trial = new TrialSpec { BatchSize = 10 };
        sweep.Status.State = State.Running;
        sweep.Status.Trials[0].State = State.Succeeded;
        sweep.Status.Trials[1].State = State.Running;
        sweep.Status.Trials[1].Step = 50;
        sweep.Status.Trials[1].Steps = 100;
        sweep.Status.Trials[1].Metrics["samples_per_s"] = 10; // one step per second: 50 s left, plus 100 s for each of the two other trials
        Assert.Equal(new SweepEstimate(4, 1.5 / 4, TimeSpan.FromSeconds(250)), SweepEstimate.Create(sweep));
    }

    [Theory]
    [InlineData(State.Running, 1.0 / 2)]
    [InlineData(State.Stopping, 0.3 / 2)]
    [InlineData(State.Stopped, 0.3 / 2)]
    [InlineData(State.Succeeded, 1)]
    public void A_stopped_trial_counts_as_done_unless_it_stops_with_its_sweep(State state, double share)
    {
        var sweep = Sweep(trials: 1);
        sweep.Spec.Limits = new Limits { MaxTrials = 2 };
        sweep.Status.State = state;
        sweep.Status.Trials[0].State = State.Stopped;
        Assert.Equal(share, SweepEstimate.Create(sweep).Share, precision: 9);
    }

    [Fact]
    public void With_early_stopping_the_remaining_time_is_estimated_from_the_steps_of_earlier_trials()
    {
        var sweep = Sweep(trials: 3);
        sweep.Spec.Limits = new Limits { MaxTrials = 5 };
        sweep.Spec.Trial = new TrialSpec { BatchSize = 10 };
        sweep.Spec.EarlyTerminate = new EarlyTerminate();
        foreach (
            var (trial, state, step) in sweep.Status.Trials.Zip(
                [State.Paused, State.Paused, State.Running],
                [10, 30, 10]
            )
        )
        {
            trial.State = state;
            trial.Step = step;
            trial.Steps = 100;
        }

        // The paused trials made 20 steps on average. If the running trial and the two queued trials also stop there, 10 + 20 + 20 steps are left.
        // That takes 50 s at one step per second. But the running trial alone could still need 90 s, so the estimate is 90 s.
        sweep.Status.Trials[2].Metrics["samples_per_s"] = 10;
        Assert.Equal(new SweepEstimate(5, 0.5, TimeSpan.FromSeconds(90)), SweepEstimate.Create(sweep));
    }

    private static Sweep Sweep(int trials) =>
        new()
        {
            Id = "a-sweep-with-a-long-name-x1y2z3",
            Spec = new SweepSpec { Goal = { new Metric { Name = "diversity" } } },
            Status = new SweepStatus
            {
                State = State.Running,
                Trials =
                {
                    Enumerable
                        .Range(0, trials)
                        .Select(index => new Trial
                        {
                            Id = $"a-sweep-with-a-long-name-x1y2z3/{index}",
                            State = State.Succeeded,
                            Step = 120_000,
                            Steps = 400_000,
                            Metrics =
                            {
                                ["diversity"] = 0.12345,
                                ["loss_d"] = 1.234e-5,
                                ["loss_g"] = 12.34,
                                ["loss_contra"] = 0.5,
                                ["samples_per_s"] = 1234,
                            },
                            Parameters =
                            {
                                ["lambda_contra"] = Value.ForNumber(0.123456789012345),
                                ["model.width"] = Value.ForNumber(64),
                            },
                        }),
                },
            },
        };
}
