using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Storage;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Sweeps;

/// <summary>The deletion of a sweep or of its trials, from its folder and from the records.</summary>
/// <param name="write">Saves the sweep's next state.</param>
internal sealed class SweepDeletion(
    SweepFolder folder,
    SweepRecord record,
    SweepReader reader,
    SweepFiles files,
    SweepTimer timer,
    IGrainFactory grains,
    Func<CoordinatorState, Task> write,
    ILogger log
)
{
    private CoordinatorState State => record.State;

    private string Id => folder.Id;

    /// <summary>Deletes a sweep that has ended, or whose record is damaged. Refuses any other.</summary>
    public async Task<SweepChange> DeleteSweep()
    {
        if (State.Spec is null)
        {
            var isDamaged = await Task.Run(() => DecisionFile.FindFault(folder)) is not null;
            return isDamaged ? new SweepChange(null) { KeptFiles = await DeleteResults() } : new SweepChange(null);
        }

        if (!State.IsAtRest())
        {
            var phase = ClusterTelemetry.ToSnakeCase(State.Phase);
            return new SweepChange(null, $"{Id} is {phase}; stop it first, then delete it");
        }

        var last = reader.GetLastKnown();
        await files.Flush();
        return new SweepChange(last) { KeptFiles = await DeleteResults() };
    }

    /// <summary>Deletes the results or the checkpoints of trials. Refuses unless all of them have ended.</summary>
    public async Task<SweepChange> DeleteTrials(DeleteTrialsRequest request)
    {
        if (request.Trials.Any(index => index < 0 || index >= State.Trials.Count))
        {
            return new SweepChange(null, $"no such trial; {Id} has trials 0 to {State.Trials.Count - 1}");
        }

        var trials = request.Trials.Select(index => State.Trials[index]);
        if (trials.FirstOrDefault(trial => !trial.Phase.HasEnded()) is { } live)
        {
            return new SweepChange(null, $"{Id}/{live.Index} hasn't ended; stop it first, then delete it");
        }

        await files.Flush();
        var deleted = await Task.Run(() => folder.DeleteTrials(request));
        await NoteDeleted(request.Trials);
        return new SweepChange(new Sweep { Id = Id }) { KeptFiles = [.. deleted.KeptFiles], Bytes = deleted.Bytes };
    }

    /// <summary>Completes the deletions that the folder shows, but the record doesn't, as after a crash.</summary>
    public async Task CompleteInterrupted()
    {
        if (folder.IsBeingDeleted)
        {
            await Blocker.TryWrite(DeleteResults, log);
        }

        await Blocker.TryWrite(() => NoteDeleted(Enumerable.Range(0, State.Trials.Count)), log);
    }

    /// <summary>Deletes the sweep's results and all its records. The results go first, so that a full disk has room for the record.</summary>
    /// <returns>The files in the sweep's folder that divco didn't write. They stay.</returns>
    private async Task<IReadOnlyList<string>> DeleteResults()
    {
        await Task.Run(folder.BeginDeletion);
        await DeleteTrialRecords();
        if (State.Spec is not null)
        {
            await write(new CoordinatorState { Phase = SweepPhase.Stopped, IsDeleted = true });
        }

        await timer.Stop();
        await grains.GetGrain<ISweepCatalogGrain>(0).Remove(Id);
        await record.DeleteJournal();
        return await Task.Run(folder.EndDeletion);
    }

    private async Task DeleteTrialRecords()
    {
        const int Together = 32;
        foreach (var trials in Enumerable.Range(0, record.StoredTrials).Chunk(Together))
        {
            await Task.WhenAll(trials.Select(DeleteTrialRecord));
        }

        // An earlier sweep with this id may have had more trials.
        var further = record.StoredTrials;
        while (await DeleteTrialRecord(further))
        {
            further++;
        }
    }

    /// <summary>Returns true if the trial had a record. A damaged one stays, because it must not prevent the deletion.</summary>
    private async Task<bool> DeleteTrialRecord(int index)
    {
        try
        {
            return await reader.GetTrialGrain(index).DeleteRecord();
        }
        catch (Exception e) when (e is not TimeoutException && Blocker.FromException(e) is null)
        {
            log.LogWarning("{Sweep}: can't delete the record of trial {Index}: {Message}", Id, index, e.Message);
            return false;
        }
    }

    /// <summary>Updates those of the trials that are deleted according to the sweep's folder, but not according to its record.</summary>
    private async Task NoteDeleted(IEnumerable<int> trials)
    {
        var state = State;
        var deleted = await Task.Run(() =>
            trials.Distinct().Where(index => !state.Trials[index].IsDeleted && folder.IsDeleted(index)).ToList()
        );
        if (deleted.Count > 0)
        {
            await write(SweepControl.MarkDeleted(State, deleted));
        }
    }
}
