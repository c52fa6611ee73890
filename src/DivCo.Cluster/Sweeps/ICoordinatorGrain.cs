using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using Orleans.Concurrency;

namespace DivCo.Cluster.Sweeps;

/// <summary>The grain of one sweep. Its key is the sweep's id. Every operation can be repeated safely.</summary>
public interface ICoordinatorGrain : ISweepReports
{
    /// <summary>Returns true if another cluster on the same results folder trains the sweep. Call this before you change it.</summary>
    Task<bool> IsTrainedElsewhere();

    /// <summary>Reads the sweep anew if a user has removed, renamed or replaced its folder. The methods that only read call this by themselves.</summary>
    Task Refresh();

    /// <summary>Saves the sweep and its places, and starts it. Submitting it again only changes its places, resources, tags and note.</summary>
    /// <returns>The sweep without its trials, or a refusal if the sweep can't have this id.</returns>
    Task<SweepChange> Submit(Submission submission);

    /// <summary>Keeps the sweep's folder as a snapshot, and gives the id a stopped sweep with its <see cref="KeptTrials"/> and another spec or call.</summary>
    /// <param name="submission">It must have a call.</param>
    /// <param name="submittedAt">That of the sweep which the caller means. If the id has another one by now, nothing happens.</param>
    /// <returns>A change without the sweep. Its notice names the snapshot.</returns>
    Task<SweepChange> KeepTrials(Submission submission, DateTimeOffset submittedAt);

    /// <summary>Returns the sweep. Null if it doesn't exist. This method only reads, so it doesn't wait for a decision in progress.</summary>
    /// <param name="changedAfter">A revision number: only trials that changed after this revision are returned. 0 returns all trials.</param>
    [AlwaysInterleave]
    Task<Sweep?> Get(bool withTrials, ulong changedAfter = 0);

    /// <summary>
    /// Waits a limited time until the results of an ended sweep are written and logged, and returns the sweep's warning. This call doesn't
    /// interleave, because the decision that ends the sweep also starts the last write.
    /// </summary>
    Task<string> WaitForResults();

    /// <summary>Returns a page of trials. Null if the sweep doesn't exist. The caller must validate the request first.</summary>
    [AlwaysInterleave]
    Task<ListTrialsResponse?> List(ListTrialsRequest request);

    /// <summary>Returns one trial with all details. Null if it doesn't exist.</summary>
    [AlwaysInterleave]
    Task<Trial?> Trial(int index);

    /// <summary>Stops one trial, or the whole sweep if <paramref name="trial"/> is null.</summary>
    Task<SweepChange> Stop(int? trial, Requester requester, string requestId);

    /// <summary>Resumes one trial, or all stopped and failed trials if <paramref name="trial"/> is null.</summary>
    Task<SweepChange> Resume(
        int? trial,
        Requester requester,
        string requestId,
        string? trace = null,
        bool inexact = false
    );

    /// <summary>Returns the <see cref="SweepChange.Plan"/> of <see cref="Resume"/>, or its refusal. Changes nothing.</summary>
    Task<SweepChange> PlanResumption(int? trial, Requester requester, bool inexact);

    /// <summary>Trusts the sweep's code, arguments and stored files, as they are now.</summary>
    Task TrustCode();

    /// <summary>Deletes a sweep that has ended, and its results. Its id is then free.</summary>
    Task<SweepChange> Delete();

    /// <summary>Deletes the results or only the checkpoints of trials that have ended.</summary>
    Task<SweepChange> DeleteTrials(DeleteTrialsRequest request);

    /// <summary>Continues the sweep with a changed spec.</summary>
    /// <param name="request">Its spec, if it has one, must be complete and valid.</param>
    /// <param name="given">The spec with the present places of the sweep's images and code, which are saved first.</param>
    Task<SweepChange> Extend(ExtendRequest request, SweepSpec given, Requester requester);

    /// <summary>Returns the <see cref="SweepChange.Plan"/> of <see cref="Extend"/>, or its refusal. Changes nothing.</summary>
    /// <inheritdoc cref="Extend" path="/param[@name='request']"/>
    Task<SweepChange> PlanExtension(ExtendRequest request, Requester requester);

    /// <summary>Waits until the files that are being written to the sweep's folder are complete. Returns false if the sweep doesn't exist.</summary>
    Task<bool> FlushFiles();

    /// <summary>Returns the checkpoints that are kept for one trial, oldest first. Null if there is no such trial.</summary>
    [AlwaysInterleave]
    Task<IReadOnlyList<Checkpoint>?> Checkpoints(int trial);
}
