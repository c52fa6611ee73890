using DivCo.Api.V1;
using DivCo.Cli.Output;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests.Output;

/// <summary>The end of a command without <c>--verbose</c>.</summary>
public sealed class SweepOutcomeTests
{
    private readonly Sweep _sweep = new()
    {
        Id = "s",
        Spec = new()
        {
            Goal =
            {
                new Metric { Name = "psnr", Direction = "maximize" },
            },
        },
        Status = new()
        {
            State = State.Succeeded,
            Best = "s/9",
            Verdict = "untested",
            Trials = { Enumerable.Range(0, 10).Select(CreateTrial) },
        },
    };

    [Fact]
    public void It_has_the_verdict_the_best_settings_and_the_next_commands()
    {
        var text = Write();
        Assert.Mentions(text, "10 trials", "untested", "psnr", "higher", "tau=9", "tau=8", "tau=7", "--confirm");
        Assert.Mentions(text, "get s --results there", "generate s --results there");
        Assert.DoesNotContain("tau=6", text, StringComparison.Ordinal);
    }

    [Fact]
    public void A_search_of_a_built_in_task_offers_to_train_its_winner_longer()
    {
        _sweep.Status.Trials[9].MergeFrom(new Trial { Steps = 50, Checkpoint = new() });
        Assert.Mentions(Write(), "s/9 --set steps=200 --results there");

        _sweep.Spec.Trial = new() { Module = "train.py:main" };
        Assert.DoesNotContain("steps=", Write(), StringComparison.Ordinal);
    }

    [Fact]
    public void A_trial_shows_its_best_value_with_its_variety_and_the_list_counts_what_it_leaves_out()
    {
        _sweep.Spec.Trial = new() { Task = "paired" };
        var best = _sweep.Status.Trials[9];
        best.MergeFrom(
            new Trial
            {
                Value = 31.5,
                BestStep = 40,
                Step = 90,
                Variety = 0.67,
            }
        );
        Assert.Mentions(Write(), "psnr", "spread_ratio", "31.5", "0.67", "best at step 40", "tau=7", "7 more trials");
    }

    [Fact]
    public void Failures_and_warnings_are_never_left_out()
    {
        var trials = _sweep.Status.Trials;
        trials[0].State = State.Failed;
        trials[0].Reason = "NaN\nin line 7";
        trials[1].UnusualReasons.Add("collapsed");
        trials[9].Warning = "is inexact";
        foreach (var trial in trials.Take(2..7))
        {
            trial.Warning = $"skipped in {trial.Id}";
        }

        Assert.Mentions(Write(), "s/9: is inexact", "s/0", "NaN", "line 7", "s/1: collapsed", "more", "s/4", "s/6");
    }

    [Fact]
    public void The_best_baseline_is_shown_at_any_rank()
    {
        foreach (var (index, trial) in _sweep.Status.Trials.Index())
        {
            trial.Parameters["lambda_contra"] = Value.ForNumber(index < 2 ? 0 : 1);
            var mean = new SeedMean { Parameters = { trial.Parameters }, IsBaseline = index < 2 };
            _sweep.Status.Means.Insert(0, mean);
        }

        var withMeans = Write();
        _sweep.Status.Means.Clear();
        foreach (var text in new[] { withMeans, Write() })
        {
            Assert.Mentions(text, "tau=7", "lambda_contra=0 tau=1", "baseline");
            Assert.DoesNotContain("tau=0", text, StringComparison.Ordinal);
        }
    }

    [Fact]
    public void Python_gets_a_traceback_even_without_progress_unless_its_exception_will_have_it()
    {
        _sweep.Status.Trials[0].State = State.Failed;
        _sweep.Status.Trials[0].Reason = "NaN\nin line 7";
        Assert.Mentions(WriteForPython().Split('\n')[0], "notice", "line 7");

        _sweep.Status.State = State.Failed;
        Assert.DoesNotContain("line 7", WriteForPython(), StringComparison.Ordinal);
    }

    [Fact]
    public void A_sweep_whose_validation_kept_failing_says_that_it_has_no_winner_and_where_the_error_is()
    {
        Assert.DoesNotContain("logs", Write(), StringComparison.Ordinal);
        _sweep.Status.Best = "";
        _sweep.Status.Trials[3].IncidentCount = 3;
        _sweep.Status.Trials[3].Warning = "goes on without the metrics";
        Assert.Mentions(Write(), "no best one", "logs s/3 --results there");
    }

    private string WriteForPython()
    {
        using var messages = new StringWriter();
        var terminal = new Terminal(TextWriter.Null, messages, live: false)
        {
            IsBrief = true,
            Format = OutputFormat.Json,
            MessageFormat = OutputFormat.Json,
        };
        terminal.WriteSweep(_sweep, new());
        return $"{messages}";
    }

    private string Write()
    {
        using var output = new StringWriter();
        new Terminal(output, TextWriter.Null, live: true) { IsBrief = true }.WriteSweep(
            _sweep,
            new(" --results there")
        );
        return $"{output}";
    }

    private static Trial CreateTrial(int index) =>
        new()
        {
            Id = $"s/{index}",
            State = State.Succeeded,
            Rank = 10 - index,
            Metrics = { ["psnr"] = 20 + index },
            Parameters = { ["tau"] = Value.ForNumber(index) },
        };
}
