using System.Text;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Checkpoints;
using DivCo.Training.Python;
using DivCo.Training.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The writer of the folder of a sweep that goes on with the <see cref="KeptTrials"/> of another one. The old sweep stays as it is, and shares its
/// tensors through hard links. The new folder appears completely or not at all.
/// </summary>
/// <param name="call">The record of the new sweep, which names the old one.</param>
internal sealed class SuccessorFolder(
    SweepFolder folder,
    SweepSpec spec,
    SweepCall call,
    TimeProvider time,
    ILogger log
)
{
    private readonly SweepFolder _old = folder.Results.GetSweep(call.Continues!);
    private readonly SweepFolder _draft = folder.Results.GetSweep($".writing-{Guid.NewGuid():N}");

    /// <summary>Writes the folder. Returns why the old sweep can't be continued, or null if it can.</summary>
    public async Task<string?> Write()
    {
        if (
            SweepCall.Read(_old)?.Training != call.Training
            || new DecisionFile(_old, log).Read() is not { Spec: not null } found
        )
        {
            return $"{_old.Id} can't be continued: it has other settings, or {_old.Decisions} is missing or damaged";
        }

        try
        {
            _old.CheckLinks(_old.Sources);
            var deleted = Enumerable.Range(0, found.Trials.Count).Where(_old.IsDeleted);
            await WriteDraft(SweepControl.MarkDeleted(SweepControl.Interrupt(found), deleted));
            Directory.Move(_draft.Root, folder.Root);
            DurableFolder.Flush(folder.Results.Root);
            return null;
        }
        catch (CheckpointException e)
        {
            return $"{_old.Id} can't be continued: {e.Message}; restore it, or give up its trial with divco delete";
        }
        finally
        {
            Deletion.Delete(new WorkingFolder(_draft.Root));
        }
    }

    private async Task WriteDraft(CoordinatorState old)
    {
        _draft.WriteSpec(spec);
        call.Write(_draft, claim: null);
        var sources = Directory.Exists(_old.Sources) ? Directory.GetDirectories(_old.Sources) : [];
        foreach (var source in sources.Where(path => SweepFolder.IsResult(Path.GetRelativePath(_old.Root, path))))
        {
            new CheckpointFolder(_draft.Sources, time).TryKeep(source, Path.GetFileName(source));
        }

        List<TrialRecord> trials = [];
        foreach (var trial in old.Trials)
        {
            trials.Add(await KeepTrial(old.Spec!, trial));
        }

        var state = KeptTrials.Begin(old, spec, trials, time.GetUtcNow()) with { Inexact = call.AcceptsInexact };
        var batch = new SweepBatch
        {
            Turn = 1,
            Sweep = state,
            Count = trials.Count,
            Trials = [],
        };
        DecisionFile.WriteAll(_draft.Decisions, batch.CreateSnapshot(state));
    }

    private async Task<TrialRecord> KeepTrial(SweepSpec oldSpec, TrialRecord old)
    {
        var trial = old with { Parameters = KeptTrials.Translate(old.Parameters, oldSpec, spec), Resolved = null };
        var before = SweepPlan.Resolve(oldSpec, old);
        var now = SweepPlan.Resolve(spec, trial);
        var oldId = $"{new TrialId(_old.Id, trial.Index)}";
        var changedFrom = call.HasChanged ? oldId : null;
        var found = old.IsDeleted ? [] : FindCheckpoints(old, TrialHash.Of(before));
        var linked = found
            .Where(checkpoint => IsOnTheWay(checkpoint, before, now))
            .Select(checkpoint => Link(checkpoint, trial.Index, now, changedFrom))
            .ToList();
        trial = KeptTrials.Keep(trial, linked, changedFrom);
        if (linked.Count > 0)
        {
            await CopyHistory(trial.Index, trial.Step);
        }

        var remark = $"trains again from step {trial.Step}: the later checkpoints of {oldId} had another schedule";
        return linked.Count == found.Count ? trial : trial with { Report = trial.Report with { Remark = remark } };
    }

    /// <summary>Returns the trial's checkpoints on disk, oldest first. Its record may lack the last one.</summary>
    /// <exception cref="CheckpointException">The last one of its record is gone or damaged, and no later one replaces it.</exception>
    private List<WrittenCheckpoint> FindCheckpoints(TrialRecord trial, string hash)
    {
        _old.GetTrial(trial.Index).CheckLinks();
        var checkpoints = new CheckpointFolder(_old.GetTrial(trial.Index).Checkpoints);
        var found = FoundCheckpoints.Read(checkpoints.ListNames(), known: [], name =>
            CheckpointEntry.From(checkpoints.Find(name, hash))
        );

        // The record only lists a borrowed checkpoint once its proof has held.
        var own = found.Intact.Where(entry =>
            entry.Epoch >= trial.FirstEpoch
            && (!entry.IsBorrowed || trial.Checkpoints.Any(one => one.Name == entry.Name))
        );
        return CheckpointEntry
            .ToHistory(own.Concat(trial.Checkpoints.TakeLast(1)))
            .ConvertAll(entry => checkpoints.Find(entry.Name, hash));
    }

    /// <summary>Returns true if the new trial has the step of a checkpoint, and the same learning rates up to it.</summary>
    private static bool IsOnTheWay(WrittenCheckpoint checkpoint, TrialSpec before, TrialSpec now)
    {
        var networks = ResultReuse.NeedsProof(before)
            ? PythonCheckpoint.Read(checkpoint).Networks
            : TrainedNetworks.Of(before);
        return checkpoint.Manifest.Step
            <= Math.Min(now.Steps, LearningRateSchedule.FindLastSharedStep(before, now, networks));
    }

    private CheckpointEntry Link(WrittenCheckpoint checkpoint, int index, TrialSpec trial, string? changedFrom)
    {
        // With the epoch 0, the checkpoint would count as borrowed, and a failed proof would start the trial over.
        var facts = new CheckpointFacts(
            $"{new TrialId(folder.Id, index)}",
            TrialHash.Of(trial),
            Math.Max(1, checkpoint.Manifest.Epoch),
            HardwareClass: "",
            new Dictionary<string, double>(),
            TrialFile.Write(trial)
        );
        var manifest = checkpoint.Manifest with { KeptFrom = checkpoint.Manifest.KeptFrom ?? changedFrom };
        var unmeasured = checkpoint with { Manifest = manifest, Samples = null, Evaluation = null };
        var theirs = new CheckpointFolder(_old.GetTrial(index).Checkpoints);
        var own = new CheckpointFolder(_draft.GetTrial(index).Checkpoints, time);
        var linked = own.LinkFrom(theirs, unmeasured, facts, verifies: false);
        return CheckpointEntry.From(linked) with { Path = folder.GetTrial(index).GetCheckpoint(linked.Name) };
    }

    /// <summary>Copies the losses and the skips. The new code may measure in another way, so the metrics stay in the old sweep.</summary>
    private async Task CopyHistory(int index, int lastStep)
    {
        var from = _old.GetTrial(index);
        var to = _draft.GetTrial(index);
        var lines = new MetricsReader(from.Metrics, afterStep: 0).Read(CancellationToken.None);
        await AtomicFile.WriteAsync(to.Metrics, async file =>
        {
            await foreach (var line in lines.Where(line => line.Kind == LineKind.Losses && line.Step <= lastStep))
            {
                var own = line with { Trial = $"{new TrialId(folder.Id, index)}" };
                await file.WriteAsync(Encoding.UTF8.GetBytes(own.Write() + "\n"));
            }
        });
        if (SkipFile.Read(from.Skips).Where(skip => skip.Step <= lastStep).ToList() is [_, ..] skips)
        {
            SkipFile.Write(to.Skips, skips, claim: null);
        }
    }
}
