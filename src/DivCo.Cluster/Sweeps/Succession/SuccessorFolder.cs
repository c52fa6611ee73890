using System.Text;
using DivCo.Cluster.Results;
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
        if (new DecisionFile(_old, log).Read() is not { Spec: not null } found)
        {
            return $"{_old.Id} can't be continued: {_old.Decisions} is missing or damaged";
        }

        if (SettingChanges.List(found.Spec, spec, isPlace: _ => true).Find(one => !one.KeepsTrials) is { } conflict)
        {
            return $"{_old.Id} can't be continued with {conflict}";
        }

        try
        {
            _old.CheckLinks(_old.Sources);
            var deleted = Enumerable.Range(0, found.Trials.Count).Where(_old.IsDeleted);
            await WriteDraft(SweepControl.MarkDeleted(SweepControl.Interrupt(found), deleted));
            new UploadFolder(_old.Root, time).LinkInto(_draft);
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

        var state = KeptTrials.Begin(old, spec, trials, time.GetUtcNow());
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
            await CopyHistory(trial, MeasuresAlike(before, now));
        }

        var remark =
            $"trains again from step {trial.Step}: the later checkpoints of {oldId} had another schedule; start_from would keep their weights";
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

        return CheckpointEntry
            .ToHistory(found.Intact.Concat(trial.Checkpoints.TakeLast(1)))
            .ConvertAll(entry => checkpoints.Find(entry.Name, hash));
    }

    /// <summary>Returns true if the new trial has the step of a checkpoint, and the same learning rates up to it.</summary>
    private static bool IsOnTheWay(WrittenCheckpoint checkpoint, TrialSpec before, TrialSpec now)
    {
        var networks = before.HasStep ? PythonCheckpoint.ReadNetworks(checkpoint) : TrainedNetworks.Of(before);
        return checkpoint.Manifest.Step
            <= Math.Min(now.Steps, LearningRateSchedule.FindLastSharedStep(before, now, networks));
    }

    private CheckpointEntry Link(WrittenCheckpoint checkpoint, int index, TrialSpec trial, string? changedFrom)
    {
        var facts = new CheckpointFacts(
            $"{new TrialId(folder.Id, index)}",
            TrialHash.Of(trial),
            checkpoint.Manifest.Epoch,
            HardwareClass: "",
            new Dictionary<string, double>(),
            TrialFile.Write(trial)
        );
        var manifest = checkpoint.Manifest with { KeptFrom = checkpoint.Manifest.KeptFrom ?? changedFrom };
        var theirs = new CheckpointFolder(_old.GetTrial(index).Checkpoints);
        var own = new CheckpointFolder(_draft.GetTrial(index).Checkpoints, time);
        var linked = own.LinkFrom(theirs, checkpoint with { Manifest = manifest }, facts);
        return CheckpointEntry.From(linked) with { Path = folder.GetTrial(index).GetCheckpoint(linked.Name) };
    }

    private bool MeasuresAlike(TrialSpec before, TrialSpec now) =>
        !call.HasChanged
        && (before.Evaluation is null || before.Evaluation.Equals(now.Evaluation))
        && (before.ValidationRows, before.ValidationMegapixels) == (now.ValidationRows, now.ValidationMegapixels);

    /// <summary>Copies the losses and the skips.</summary>
    /// <param name="withResults">True to also copy the metrics and pictures of the steps that the trial won't measure again.</param>
    private async Task CopyHistory(TrialRecord trial, bool withResults)
    {
        var from = _old.GetTrial(trial.Index);
        var to = _draft.GetTrial(trial.Index);
        var lines = new MetricsReader(from.Metrics, afterStep: 0)
            .Read(CancellationToken.None)
            .Where(line => line.Kind == LineKind.Losses ? line.Step <= trial.Step : KeepsResults(line.Step));
        await AtomicFile.WriteAsync(to.Metrics, async file =>
        {
            await foreach (var line in lines)
            {
                var own = line with { Trial = $"{new TrialId(folder.Id, trial.Index)}" };
                await file.WriteAsync(Encoding.UTF8.GetBytes(own.Write() + "\n"));
            }
        });
        if (SkipFile.Read(from.Skips).Where(skip => skip.Step <= trial.Step).ToList() is [_, ..] skips)
        {
            SkipFile.Write(to.Skips, skips, claim: null);
        }

        Directory.CreateDirectory(to.Samples);
        foreach (var (step, path) in from.ListPictures().Where(picture => KeepsResults(picture.Step)))
        {
            File.Copy(path, to.GetPicture(step));
        }

        bool KeepsResults(int step) =>
            withResults && step < trial.Step && trial.Checkpoints.All(kept => kept.Step != step);
    }
}
