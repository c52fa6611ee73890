using DivCo.Api.V1;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>Tests of where a trial continues, with real checkpoint folders and records that are missing or old.</summary>
public sealed class ResumePointTests : IDisposable
{
    private static readonly TrialId _id = new("sweep", 0);
    private static readonly TrialSpec _trial = Specs.Random().Trial;

    private readonly TrainedFolder _folder = new();

    private TrialFolders Folders => _folder.Options.GetTrialFolders(_id);

    [Fact]
    public void An_old_record_is_caught_up_and_the_next_quorum_is_above_every_epoch_on_disk()
    {
        Write(30, epoch: 1);
        Write(90, epoch: 1); // a stale worker wrote this one
        Write(50, epoch: 3);
        Damage(Write(60, epoch: 7));
        var state = Queued(Specs.Checkpoint(10, 1));

        var adopted = ResumePoint.Adopt(state, Scan(state), default);
        Assert.Equal(["step-000030-e1", "step-000050-e3"], adopted.Proposals.Select(entry => entry.Name));
        Assert.Equal(7u, adopted.Quorum.Epoch);
        Assert.Equal("step-000050-e3", Choose(adopted).Checkpoint!.Name);
        Assert.Same(adopted, ResumePoint.Adopt(adopted, Scan(adopted), default));

        var halting = adopted with
        {
            Phase = TrialPhase.Running,
            Quorum = new() { Epoch = 7, Phase = QuorumPhase.Halting },
        };
        Assert.Equal(8u, ResumePoint.Adopt(halting, Scan(halting), default).Quorum.Epoch);
    }

    [Fact]
    public void A_record_that_is_newer_than_the_folder_falls_back_and_names_what_is_gone()
    {
        Write(30, epoch: 1);
        var state = Queued(Specs.Checkpoint(50, 1));
        Assert.Equal(30, Choose(state).Checkpoint!.Step);
        Assert.Equal("step-000050-e1", Assert.Single(Scan(state).Unusable).Name);
    }

    [Fact]
    public void Only_the_first_quorum_after_a_recorded_checkpoint_leaves_it_to_the_workers_to_find_damage()
    {
        var older = Write(30, epoch: 1);
        var newest = Write(50, epoch: 1);
        Damage(newest);
        var state = Queued(CheckpointEntry.From(older), CheckpointEntry.From(newest));
        Assert.Equal(50, Choose(state).Checkpoint!.Step);
        Assert.Equal(50, Choose(Halting(epoch: 2)).Checkpoint!.Step);

        Assert.Equal(30, Choose(Halting(epoch: 3)).Checkpoint!.Step);
        Assert.Equal(30, Choose(state with { Quorum = new() { Epoch = 2 } }).Checkpoint!.Step);

        TrialState Halting(uint epoch) =>
            state with
            {
                Phase = TrialPhase.Running,
                Quorum = new() { Epoch = epoch, Phase = QuorumPhase.Halting },
            };
    }

    [Fact]
    public void A_later_quorum_wins_over_a_stale_worker_that_has_trained_further()
    {
        var found = new FoundCheckpoints(3, [Specs.Checkpoint(90, 1), Specs.Checkpoint(50, 1, epoch: 3)], []);
        Assert.Equal("step-000050-e3", ResumePoint.Choose(Queued(), found).Checkpoint!.Name);
    }

    [Fact]
    public void A_checkpoint_beyond_the_last_step_is_not_taken()
    {
        Write(100, epoch: 1);
        Write(110, epoch: 1);
        Assert.Equal(100, Choose(Queued()).Checkpoint!.Step);
    }

    [Fact]
    public void Another_hardware_class_needs_a_decision()
    {
        Write(50, epoch: 1);
        var state = Queued();
        var inexact = Queued().Order! with { Inexact = true };
        Assert.Null(Choose(state).On(TrainedFolder.Hardware, state.Order!).Problem);
        Assert.Equal(TrialConflict.NotExact, Choose(state).On("gpu", state.Order!).Conflict);
        Assert.Equal(50, Choose(state).On("gpu", inexact).Checkpoint!.Step);
    }

    [Fact]
    public void A_trial_starts_at_step_0_by_itself_only_if_it_never_had_a_checkpoint()
    {
        Assert.Equal(new ResumePoint(Checkpoint: null), Choose(Queued()));
        Assert.Equal(TrialConflict.Unusable, Choose(Queued(Specs.Checkpoint(10, 1))).Conflict);

        Damage(Write(10, epoch: 1));
        Assert.Equal(TrialConflict.Unusable, Choose(Queued()).Conflict);

        var unreadable = new FoundCheckpoints(
            1,
            [Specs.Checkpoint(10, 1)],
            [new("step-000020-e1", CheckpointFault.Storage, "")]
        );
        Assert.NotNull(ResumePoint.Choose(Queued(), unreadable).Problem);
    }

    [Fact]
    public void Checkpoints_of_other_settings_or_of_another_format_need_a_decision()
    {
        var other = _folder.Write(_id, new TrialSpec(_trial) { Tau = 0.123 }, 20);
        Assert.Equal(TrialConflict.Unusable, Choose(Queued()).Conflict);

        File.WriteAllText(Path.Combine(other.Path, "manifest.json"), """{"format_version": 999}""");
        Assert.Equal(TrialConflict.Unusable, Choose(Queued()).Conflict);
    }

    public void Dispose() => _folder.Dispose();

    private static TrialState Queued(params CheckpointEntry[] recorded) =>
        TrialLifecycle.ApplyOrder(
            new TrialState(),
            new TrialOrder(
                1,
                TrialHash.Of(_trial),
                _trial,
                new Resources { Workers = WorkerCount.Exactly(1) },
                false,
                recorded
            )
        );

    private static void Damage(WrittenCheckpoint checkpoint) =>
        File.AppendAllText(Path.Combine(checkpoint.Path, "weights.safetensors"), "x");

    private WrittenCheckpoint Write(int step, uint epoch) => _folder.Write(_id, _trial, step, epoch: epoch);

    private FoundCheckpoints Scan(TrialState state) => new CheckpointScan(Folders, TimeProvider.System).Read(state);

    private ResumePoint Choose(TrialState state) => ResumePoint.Choose(state, Scan(state));
}
