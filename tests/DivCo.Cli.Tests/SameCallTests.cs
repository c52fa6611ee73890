using DivCo.Children;
using DivCo.Cli.Commands;
using DivCo.Workers;

namespace DivCo.Cli.Tests;

/// <summary>Tests of the table in docs/reuse.md, and of the sweep to which it applies.</summary>
public sealed class SameCallTests
{
    private static readonly Resume[] _columns = [Resume.Default, Resume.Yes, Resume.No];

    [Theory]
    [InlineData("empty", "nothing", "Continue Continue Begin", "Continue Continue Stop", "Continue")]
    [InlineData("empty", "steps", "Begin Begin Begin", "Stop KeepTrials Stop", "KeepTrials")]
    [InlineData("empty", "code", "Begin Begin Begin", "Stop Stop Stop", "KeepTrials")]
    [InlineData("interrupted", "nothing", "Continue Continue Begin", "Continue Continue Stop", "Continue")]
    [InlineData("interrupted", "steps", "Begin KeepTrials Begin", "Stop KeepTrials Stop", "KeepTrials")]
    [InlineData("interrupted", "code", "Begin Stop Begin", "Stop Stop Stop", "KeepTrials")]
    [InlineData("interrupted", "batch_size", "Begin Stop Begin", "Stop Stop Stop", "Stop")]
    [InlineData("finished", "nothing", "Begin Continue Begin", "Stop Continue Stop", "Continue")]
    [InlineData("finished", "steps", "Begin KeepTrials Begin", "Stop KeepTrials Stop", "KeepTrials")]
    [InlineData("finished", "code", "Begin Begin Begin", "Stop Stop Stop", "KeepTrials")]
    [InlineData("finished", "batch_size", "Begin Begin Begin", "Stop Stop Stop", "Stop")]
    [InlineData("running", "nothing", "Continue Continue Stop", "Continue Continue Stop", "Continue")]
    [InlineData("running", "steps", "Begin KeepTrials Begin", "Stop KeepTrials Stop", "KeepTrials")]
    [InlineData("running", "code", "Begin Begin Begin", "Stop Stop Stop", "KeepTrials")]
    [InlineData("empty", "divco", "Begin Begin Begin", "Stop Stop Stop", "KeepTrials")]
    [InlineData("interrupted", "divco", "Stop Stop Begin", "Stop Stop Stop", "KeepTrials")]
    [InlineData("finished", "divco", "Begin Stop Begin", "Stop Stop Stop", "Continue")]
    [InlineData("running", "divco", "Stop Stop Begin", "Stop Stop Stop", "KeepTrials")]
    public void Each_row_has_its_outcomes(string state, string difference, string bySettings, string byId, string named)
    {
        var old = Create("old", minute: 1, state, difference);
        Assert.Equal(bySettings, string.Join(' ', _columns.Select(resume => Decide(new(resume), old).Action)));
        Assert.Equal(byId, string.Join(' ', _columns.Select(resume => Decide(new(resume, "old"), old).Action)));
        Assert.Equal(named, $"{Decide(new(Resume.Named, "old"), old).Action}");
    }

    [Theory]
    [InlineData("empty", "Continue Continue Begin")]
    [InlineData("interrupted", "Stop Continue Begin")]
    [InlineData("finished", "Begin Continue Begin")]
    public void Only_the_user_resumes_on_data_that_were_not_all_compared(string state, string outcomes)
    {
        var old = Create("old", minute: 1, state, "nothing") with { Uncompared = ["the examples of the validation"] };
        Assert.Equal(outcomes, string.Join(' ', _columns.Select(resume => Decide(new(resume), old).Action)));
        if (Decide(new(Resume.Default), old) is { Action: CallAction.Stop } question)
        {
            Assert.Mentions(question.Reason!, "validation", "resume=True", "resume=False", "files=");
        }
    }

    [Theory]
    [InlineData("a", "x", "a", "y", 0, 0)]
    [InlineData("a", "x", "b", "x", 1, 0)]
    [InlineData(null, "x", "a", "x", 0, 0)]
    [InlineData(null, "x", "a", "y", 0, 1)]
    [InlineData(null, null, null, null, 0, 1)]
    public void The_content_of_data_decides_and_an_equal_stamp_can_stand_for_it(
        string? content,
        string? stamp,
        string? oldContent,
        string? oldStamp,
        int differing,
        int uncompared
    )
    {
        var now = new Children.StepObservations([]) { Parts = [new("data", content, stamp)] };
        var earlier = now with { Parts = [new("data", oldContent, oldStamp)] };
        Assert.Equal((differing, uncompared), (now.ListDifferences(earlier).Count, now.ListUncompared(earlier).Count));
        Assert.NotEmpty(now.ListUncompared(earlier with { Parts = null }));
        Assert.Empty((now with { HasDeclaredData = true }).ListUncompared(earlier));
    }

    [Fact]
    public void A_named_sweep_must_exist()
    {
        Assert.Equal(CallAction.Stop, Decide(new(Resume.Named, "typo")).Action);
        Assert.Equal(CallAction.Begin, Decide(new(Resume.Yes, "new")).Action);
    }

    [Fact]
    public void Messages_name_the_difference_and_the_choices()
    {
        var old = Create("old", minute: 1, "interrupted", "code");
        Assert.Mentions(
            Decide(new(Resume.Yes), old).Reason!,
            "model.py",
            "resume old",
            "--resume-id old",
            "remove resume=True"
        );
        var anew = Decide(new(Resume.Default), old).Reason!;
        Assert.Mentions(anew, "model.py", "resume old", "--resume-id old");
        Assert.DoesNotContain('\n', anew);
        Assert.Mentions(Decide(new(Resume.No, "old"), old).Reason!, "another id", "delete old");
        Assert.Mentions(Decide(new(Resume.Yes), old with { IsFinished = true }).Reason!, "model.py", "--resume-id old");
        var otherSize = Create("old", minute: 1, "finished", "batch_size");
        Assert.Mentions(Decide(new(Resume.Named, "old"), otherSize).Reason!, "batch_size", "start_from");
    }

    [Theory]
    [InlineData("finished", "nothing", "Continue")]
    [InlineData("finished", "steps", "KeepTrials")]
    [InlineData("interrupted", "nothing", "Continue")]
    [InlineData("empty", "nothing", "Continue")]
    public void The_own_fold_wins_over_a_later_one_that_was_interrupted(string state, string difference, string action)
    {
        var decision = Decide(
            new(Resume.Yes),
            Create("own", 1, state, difference),
            Create("next", 2, "interrupted", "code")
        );
        Assert.Equal(("own", action), (decision.Sweep!.Id, $"{decision.Action}"));
    }

    [Fact]
    public void An_interrupted_new_training_is_not_answered_with_the_old_result() =>
        Assert.Equal(
            "b",
            Decide(
                new(Resume.Yes),
                Create("a", 1, "finished", "nothing"),
                Create("b", 2, "interrupted", "nothing")
            ).Sweep!.Id
        );

    [Fact]
    public void A_sweep_that_the_user_has_left_behind_stops_no_later_call() =>
        Assert.Equal(
            CallAction.Begin,
            Decide(new(Resume.Yes), Create("a", 1, "interrupted", "code"), Create("b", 2, "finished", "code")).Action
        );

    [Fact]
    public void After_an_upgrade_the_most_similar_sweep_is_offered_as_inexact()
    {
        var otherFold = Create("fold", 2, "finished", "divco") with { Edits = ["the examples", "the first step"] };
        var own = Create("own", 1, "finished", "divco");
        var decision = Decide(new(Resume.Yes), own, otherFold, Create("edited", 3, "finished", "code"));
        Assert.Mentions(decision.Reason!, "--resume-id own", "--inexact", "--no-resume");
    }

    [Theory]
    [InlineData(ObservationKind.Proof, "the first step", "new", true)]
    [InlineData(ObservationKind.State, "the initial weights", "new", true)]
    [InlineData(ObservationKind.Rows, "the examples", "new", true)]
    [InlineData(ObservationKind.Library, "the library divco", "new", true)]
    [InlineData(ObservationKind.Library, "the library torch", "new", false)]
    [InlineData(ObservationKind.Source, "model.py", "new", false)]
    [InlineData(ObservationKind.Rows, "the examples", "old", false)]
    public void An_upgrade_only_explains_what_depends_on_divco(
        ObservationKind kind,
        string name,
        string build,
        bool explains
    )
    {
        var earlier = new SweepCall("settings") { Build = "old", Step = new([new(kind, name, "1")]) };
        var call = earlier with { Build = build, Step = new([new(kind, name, "2")]) };
        Assert.Equal(explains, call.ListUpgradeEffects(earlier).Contains(name));
    }

    private static CallDecision Decide(ResumeChoice choice, params EarlierSweep[] sweeps) =>
        SameCall.Decide(sweeps, choice);

    private static EarlierSweep Create(string id, int minute, string state, string difference) =>
        new(id)
        {
            Edits = difference switch
            {
                "code" => ["model.py"],
                "divco" => ["the first step"],
                _ => [],
            },
            UpgradeEffects = ["the examples", "the first step"],
            Conflicts = difference == "batch_size" ? [difference] : [],
            Additions = difference == "steps" ? [difference] : [],
            HasWork = state != "empty",
            IsFinished = state == "finished",
            IsRunning = state == "running",
            SubmittedAt = DateTimeOffset.UnixEpoch.AddMinutes(minute),
        };
}
