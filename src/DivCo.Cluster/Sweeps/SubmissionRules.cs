using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Sweeps;

/// <summary>The admission of a <see cref="Submission"/> under an id. These functions only read.</summary>
internal static class SubmissionRules
{
    /// <summary>Returns why a submission can't have the id of a folder. Null if the id is free, or has the same sweep.</summary>
    /// <param name="found">The sweep with this id. It has no spec if there is none.</param>
    public static string? FindConflict(CoordinatorState found, SweepFolder folder, Submission submission)
    {
        if (found.Spec is null && SweepId.IsOfSnapshot(folder.Id) && !File.Exists(folder.SpecPath))
        {
            return $"ids such as {folder.Id} are reserved for the earlier states of continued sweeps";
        }

        if (found.Spec is null)
        {
            return OtherVersion.Explain(folder) ?? folder.FindRefusal(submission.Spec);
        }

        var spec = SettingChanges.WithResourcesOf(submission.Spec, found.Spec);
        if (!spec.Equals(found.Spec))
        {
            var difference = SweepDocument.DescribeDifference(SweepDocument.Write(found.Spec), spec);
            return $"sweep {folder.Id} exists with another spec ({folder.SpecPath}): {difference}";
        }

        return null;
    }

    /// <summary>Returns why a submission can't go on with the trials of the sweep in a folder. Null if it can.</summary>
    /// <inheritdoc cref="FindConflict" path="/param"/>
    public static string? FindContinuationRefusal(CoordinatorState found, SweepFolder folder, Submission submission)
    {
        if (found.Spec is null)
        {
            return $"{folder.Decisions} is missing or damaged";
        }

        if (!found.Phase.HasEnded())
        {
            return "it's still training; stop it first";
        }

        var changes = SettingChanges.List(found.Spec, submission.Spec, isPlace: _ => true);
        if (changes.Find(change => !change.KeepsTrials) is { } conflict)
        {
            return $"its trials don't fit {conflict}";
        }

        return submission.Requester.IsOperator ? null : found.Hold?.FindSuccessorRefusal();
    }

    /// <summary>Returns the first record of a sweep that this cluster doesn't know, or the reason for refusing it.</summary>
    /// <inheritdoc cref="FindConflict" path="/param"/>
    public static (CoordinatorState? State, string? Refusal) Admit(
        CoordinatorState found,
        Submission submission,
        DateTimeOffset now
    )
    {
        var requester = submission.Requester;
        var wanted = SweepControl.Submit(found, submission.Spec, now, submission.Trace);
        wanted = wanted with { Inexact = submission.Inexact || found.Inexact };
        if (found.Spec is null)
        {
            wanted = wanted with { HasUncheckedGoal = submission.HasUncheckedGoal };
        }

        if (found.SubmittedBy is null)
        {
            wanted = wanted with { SubmittedBy = requester.Name, Team = requester.Team };
        }

        return OperatorHold.Apply(found, wanted, trial: null, requester);
    }
}
