using System.Text;
using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Diagnosis;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The writer of the folder in which a sweep goes on with its <see cref="KeptTrials"/>. The present folder becomes a snapshot. The new one shares
/// only files that never change with it, through hard links if possible. It appears completely or not at all.
/// </summary>
/// <param name="old">The sweep in the present folder. It has ended.</param>
/// <param name="call">Null if a client of the API has submitted the sweep.</param>
internal sealed class SuccessorFolder(
    SweepFolder folder,
    CoordinatorState old,
    SweepSpec spec,
    SweepCall? call,
    TimeProvider time
)
{
    private readonly SweepFolder _snapshot = FolderReplacement.ChooseSnapshot(folder);
    private readonly SweepFolder _draft = FolderReplacement.CreateDraft(folder);

    /// <summary>True for a loop, whose validations can't be repeated, and for trials that only get more steps.</summary>
    private bool KeepsMetrics { get; } =
        !TrainingWay.Of(spec).MeasuresCheckpoints
        || (call is not { HasChanged: true } && LongerTraining.KeepsResults(old, spec));

    private bool HasChanged => call is { HasChanged: true };

    /// <summary>Replaces the folder. Returns a warning that names the snapshot, or why the sweep can't be continued.</summary>
    public async Task<SweepChange> Write(SweepView view)
    {
        try
        {
            folder.CheckLinks(folder.Sources);
            var state = await WriteDraft();
            var summary = ResultsJson.WriteInParts(view.Create(state, state.Trials));
            AtomicFile.Write(_draft.Summary, string.Concat(summary));
            new UploadFolder(folder.Root, time).LinkInto(_draft);
            FolderReplacement.Replace(folder, _draft, _snapshot);
            return new(null) { Notice = $"the earlier state of {folder.Id} is kept as {_snapshot.Id}" };
        }
        catch (CheckpointException e)
        {
            var advice = "restore it, or give up its trial with divco delete";
            return new(null, $"{folder.Id} can't be continued: {e.Message}; {advice}");
        }
        finally
        {
            Deletion.Delete(new WorkingFolder(_draft.Root));
        }
    }

    private async Task<CoordinatorState> WriteDraft()
    {
        _draft.WriteSpec(spec);
        call?.Write(_draft, claim: null);
        if (!HasChanged && DatasetFields.PathsIn(old.Spec!).SequenceEqual(DatasetFields.PathsIn(spec)))
        {
            new DatasetRecord(folder, dataRoot: null).CopyTo(_draft);
        }
        else
        {
            new TrainedImages(folder).CopyTo(_draft);
        }

        var sources = Directory.Exists(folder.Sources) ? Directory.GetDirectories(folder.Sources) : [];
        foreach (var source in sources.Where(path => SweepFolder.IsResult(Path.GetRelativePath(folder.Root, path))))
        {
            new CheckpointFolder(_draft.Sources, time).TryKeep(source, Path.GetFileName(source));
        }

        List<TrialRecord> trials = [];
        foreach (var trial in old.Trials)
        {
            trials.Add(await KeepTrial(trial));
        }

        var state = KeptTrials.Begin(old, spec, trials, time.GetUtcNow());
        var batch = new SweepBatch
        {
            Turn = (new DecisionFile(folder, NullLogger.Instance).ReadLast()?.Turn ?? 0) + 1, // revisions keep growing
            Sweep = state,
            Count = trials.Count,
            Trials = [],
        };
        DecisionFile.WriteAll(_draft.Decisions, batch.CreateSnapshot(state));
        return state;
    }

    private async Task<TrialRecord> KeepTrial(TrialRecord earlier)
    {
        var parameters = KeptTrials.Translate(FixedValues.AddTo(earlier.Parameters, old.Spec!, spec), old.Spec!, spec);
        var trial = earlier with { Parameters = parameters, Resolved = null };
        var before = SweepPlan.Resolve(old.Spec!, earlier);
        var now = SweepPlan.Resolve(spec, trial);
        var oldId = $"{new TrialId(_snapshot.Id, trial.Index)}";
        var changedFrom = HasChanged ? oldId : null;
        var found = earlier.IsDeleted ? [] : FindCheckpoints(earlier, TrialHash.Of(before));
        var keepsPlateau = MeasuresAlike(before, now) && Equals(old.Spec!.Goal[0], spec.Goal[0]);
        var linked = found
            .Where(checkpoint => IsOnTheWay(checkpoint, before, now))
            .Select(checkpoint => keepsPlateau ? checkpoint : ForgetPlateau(checkpoint))
            .Select(checkpoint => Link(checkpoint, trial.Index, now, changedFrom))
            .ToList();
        trial = TrialCurve.Add(old with { Spec = spec }, KeptTrials.Keep(trial, linked, changedFrom), linked);
        if (KeepsMetrics && HasChanged && trial.Former is { } former)
        {
            // No stopping rule may compare new trials with a curve of the earlier code.
            trial = trial with { Former = former with { Values = [] } };
        }

        if (linked.Count > 0)
        {
            await CopyHistory(trial, MeasuresAlike(before, now));
            CopyLedgers(trial.Index, repeatsSteps: !HasChanged && linked.Count == found.Count);
        }

        var warning =
            $"trains again from step {trial.Step}: the later checkpoints of {oldId} had another schedule; start_from would keep their weights";
        return linked.Count == found.Count ? trial : trial with { Report = trial.Report with { Warning = warning } };
    }

    /// <summary>Returns the trial's checkpoints on disk, oldest first. Its record may lack the last one.</summary>
    /// <exception cref="CheckpointException">The last one of its record is gone or damaged, and no later one replaces it.</exception>
    private List<WrittenCheckpoint> FindCheckpoints(TrialRecord trial, string hash)
    {
        folder.GetTrial(trial.Index).CheckLinks();
        var checkpoints = new CheckpointFolder(folder.GetTrial(trial.Index).Checkpoints);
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
        return checkpoint.Manifest.Step <= Math.Min(now.Steps, LearningRateSchedule.FindLastSharedStep(before, now));
    }

    /// <summary>Makes the trial's patience count anew, because its best value can't be compared with the new ones.</summary>
    private WrittenCheckpoint ForgetPlateau(WrittenCheckpoint checkpoint)
    {
        // A value of the earlier code mustn't become the best one.
        var plateau = KeepsMetrics && HasChanged ? Plateau.None with { Step = checkpoint.Manifest.Step } : null;
        return checkpoint with { Manifest = checkpoint.Manifest with { Plateau = plateau } };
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
        var theirs = new CheckpointFolder(folder.GetTrial(index).Checkpoints);
        var own = new CheckpointFolder(_draft.GetTrial(index).Checkpoints, time);
        var linked = own.LinkFrom(theirs, checkpoint with { Manifest = manifest }, facts);
        if (KeepsMetrics && checkpoint.Samples is { } validation)
        {
            linked = CheckpointFolder.AddSampleMetrics(
                linked,
                validation.Metrics,
                validation.TestSha256,
                badRows: validation.BadRows
            );
        }

        if (KeepsMetrics && checkpoint.Evaluation is { } evaluation)
        {
            linked = CheckpointFolder.AddEvaluation(
                linked,
                evaluation.Metrics,
                evaluation.LeftOut,
                evaluation.TestSha256
            );
        }

        return CheckpointEntry.From(linked) with
        {
            Path = folder.GetTrial(index).GetCheckpoint(linked.Name),
        };
    }

    private bool MeasuresAlike(TrialSpec before, TrialSpec now) =>
        !HasChanged && (before.Evaluation is null || before.Evaluation.Equals(now.Evaluation));

    /// <summary>Copies the lists of a loop's outputs, so that its next setup doesn't trip over those.</summary>
    /// <param name="repeatsSteps">True if the steps after the last checkpoint will write what they have written before.</param>
    private void CopyLedgers(int trial, bool repeatsSteps)
    {
        if (repeatsSteps && folder.GetTrial(trial).FindStepCounts() is var counts && File.Exists(counts))
        {
            File.Copy(folder.Resolve(counts), _draft.GetTrial(trial).FindStepCounts());
        }

        foreach (var path in folder.GetTrial(trial).ListLedgers())
        {
            var copy = Path.Combine(_draft.GetTrial(trial).Root, Path.GetFileName(path));
            AtomicFile.Write(copy, File.ReadAllText(folder.Resolve(path)) + (HasChanged ? "\nedited\n" : ""));
        }
    }

    /// <summary>Copies the losses and the skips.</summary>
    /// <param name="withResults">True to also copy the metrics and pictures of the steps that a built-in task won't measure again. A loop keeps all.</param>
    private async Task CopyHistory(TrialRecord trial, bool withResults)
    {
        var from = folder.GetTrial(trial.Index);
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
            KeepsMetrics
                ? step <= trial.Step
                : withResults && step < trial.Step && trial.Checkpoints.All(kept => kept.Step != step);
    }
}
