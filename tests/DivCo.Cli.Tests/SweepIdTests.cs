using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Cli.LocalCluster;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Tests;

/// <summary>Tests that an id is one folder: its snapshots, its line in a list, its deletion, and the job that trains it.</summary>
public sealed class SweepIdTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();
    private int _written;

    private ResultsLayout Results => new(_folder);

    [Fact]
    public async Task A_snapshot_has_the_old_files_and_its_id_is_never_used_again()
    {
        var faces = Write("faces", steps: 4);
        File.WriteAllText(Path.Combine(faces.Root, "notes.txt"), "mine");
        Continue(faces, steps: 8);
        Continue(faces, steps: 12);
        Assert.Equal(
            (4, 8, 12),
            (await ReadSteps("faces-before-1"), await ReadSteps("faces-before-2"), await ReadSteps("faces"))
        );
        Assert.True(File.Exists(Path.Combine(_folder, "faces-before-1", "notes.txt")));

        Assert.Equal(0, (await Call("delete", "faces-before-2", "--yes")).Code);
        Assert.Equal("faces-before-3", FolderReplacement.ChooseSnapshot(faces).Id);
        var longest = FolderReplacement.ChooseSnapshot(Results.GetSweep(new('a', SweepId.MaxLength))).Id;
        Assert.True(SweepId.IsValid(longest) && SweepId.IsOfSnapshot(longest));
    }

    [Fact]
    public async Task After_a_crash_between_the_renames_the_next_command_finds_both_states()
    {
        Write("faces-before-1", steps: 4);
        Write(".next-faces.faces-before-1", steps: 8);
        Assert.Equal((8, 4), (await ReadSteps("faces"), await ReadSteps("faces-before-1")));
    }

    [Fact]
    public async Task After_a_crash_before_the_renames_the_sweep_is_unchanged_and_can_be_deleted_or_continued()
    {
        Write("faces", steps: 4);
        Write(".next-faces.faces-before-1", steps: 8);
        Assert.Equal(4, await ReadSteps("faces"));
        await Call("delete", "faces", "--yes");
        Assert.Equal(3, (await Call("get", "faces")).Code);

        Continue(Write("faces", steps: 5), steps: 9);
        Assert.Equal((9, 5), (await ReadSteps("faces"), await ReadSteps("faces-before-1")));
        Assert.Empty(Directory.GetDirectories(_folder, ".next-*"));
    }

    [Fact]
    public async Task A_list_says_how_the_sweeps_of_one_name_differ()
    {
        Write("a", steps: 4);
        Write("b", steps: 8);
        Write("c", steps: 4, code: "2");
        Write("d", steps: 4, rows: "2");
        Write("e", steps: 4);
        Assert.Mentions((await Call("list")).Out, "oldest", "steps=8", "code", "data", "nothing");
    }

    [Fact]
    public async Task Delete_checks_all_ids_before_it_deletes_any()
    {
        Write("a", steps: 4);
        Write("b", steps: 4);
        var refused = await Call("delete", "a", "typo", "b/7", "--yes");
        Assert.Equal(3, refused.Code);
        Assert.Mentions(refused.Error, "typo", "trial 7");
        Assert.Equal(2, Results.ListSweeps().Count());

        Assert.Equal(0, (await Call("delete", "a", "b", "a", "--yes")).Code);
        Assert.Empty(Results.ListSweeps());
    }

    [Fact]
    public void The_record_of_a_call_may_have_members_that_mean_nothing() =>
        Assert.Equal(
            "s",
            SweepCall.Parse("""{"settings":"s","continues":"a","ancestors":["a"],"has_chosen_id":true}"""u8).Settings
        );

    [Theory]
    [InlineData(State.Stopped, new[] { 1 }, true)]
    [InlineData(State.Running, new[] { 1, 2 }, true)]
    [InlineData(State.Succeeded, new[] { 1 }, false)]
    [InlineData(State.Failed, new[] { 1 }, false)]
    [InlineData(State.Stopped, new[] { 0 }, false)]
    [InlineData(State.Stopped, new[] { 0, 1 }, false)]
    [InlineData(State.Stopped, new[] { 1, 1 }, false)]
    public void A_job_only_takes_up_the_one_unfinished_sweep_of_a_command_line(
        State state,
        int[] restarts,
        bool isFound
    )
    {
        Write("own", steps: 4, state: state);
        var first = JobCall.Begin(earlier: null, restarts: 0) with { SweepId = "own" };
        Assert.Equal(isFound, restarts.Aggregate(first, JobCall.Begin).FindSweep(Results) is not null);
    }

    public void Dispose() => _folder.Dispose();

    private Task<Divco> Call(params string[] args) => Divco.RunAsync([.. args, "--results", _folder]);

    private async Task<int> ReadSteps(string id) =>
        ResultsJson.Read<Sweep>((await Call("get", id, "-o", "json")).Out).Spec.Trial.Steps;

    private void Continue(SweepFolder sweep, int steps)
    {
        var draft = Write(FolderReplacement.CreateDraft(sweep).Id, steps);
        FolderReplacement.Replace(sweep, draft, FolderReplacement.ChooseSnapshot(sweep));
    }

    private SweepFolder Write(string id, int steps, string code = "1", string rows = "1", State state = State.Succeeded)
    {
        var folder = Results.GetSweep(id);
        var spec = ResolvedSpec
            .Of(
                new()
                {
                    Name = "faces",
                    Trial = new() { Steps = steps },
                }
            )
            .Complete;
        var status = new SweepStatus
        {
            State = state,
            Counts = new(),
            SubmittedAt = new Timestamp { Seconds = ++_written },
        };
        folder.WriteSpec(spec);
        File.WriteAllText(folder.Summary, ResultsJson.Write(new Sweep { Spec = spec, Status = status }));
        Observation[] observed =
        [
            new(ObservationKind.Source, "model.py", code),
            new(ObservationKind.Rows, "rows", rows),
        ];
        new SweepCall($"{steps}") { Step = new(observed) }.Write(folder, claim: null);
        return folder;
    }
}
