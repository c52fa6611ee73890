using DivCo.Cli.Output;
using DivCo.Protocol;

namespace DivCo.Cli.Commands;

/// <summary>The pure decision of a call that finds earlier sweeps: the table of docs/reuse.md.</summary>
internal static class SameCall
{
    /// <summary>The most training that a difference repeats without a question.</summary>
    public static readonly TimeSpan ShortTraining = TimeSpan.FromMinutes(3);

    private const int MostShownDifferences = 5;
    private const string Resume = "resume=True (--resume)";
    private const string NoResume = "resume=False (--no-resume)";

    /// <param name="sweeps">The earlier sweeps, the newest first.</param>
    /// <param name="resume">The user's answer to a difference. Null if there is none.</param>
    /// <param name="hasOwnId">True if the user has chosen the id, so that a new sweep always needs an answer.</param>
    public static CallDecision Decide(IReadOnlyList<EarlierSweep> sweeps, bool? resume, bool hasOwnId = false)
    {
        // A failed attempt to keep trials changes nothing, but the next attempt takes it up.
        var attempts = sweeps.Where(one => one.IsUnchecked && sweeps.Any(old => old.Id == one.Continues)).ToList();
        var decision = Choose([.. sweeps.Except(attempts)], resume, hasOwnId);
        var attempt = decision is { Action: CallAction.KeepTrials, Sweep: { } kept }
            ? attempts.Find(one => IsSame(one) && IsSuccessor(one, kept))
            : null;
        return attempt is null ? decision : decision with { Action = CallAction.Continue, Sweep = attempt };
    }

    private static CallDecision Choose(List<EarlierSweep> sweeps, bool? resume, bool hasOwnId)
    {
        // If the code is changed back, the work that was trained meanwhile still counts.
        var current = sweeps.FindAll(old => old.IsFinished || !sweeps.Exists(one => IsSuccessor(one, old)));
        if (current.Find(IsSame) is { } same)
        {
            // A new sweep offers resume=True when it has already begun.
            var offered = current.Find(old => old.Id == same.Replaces && old.TrainingTime > same.TrainingTime);
            return resume == true && !same.IsFinished && offered is { Differences.Count: > 0, SavedAt: not null }
                ? Answer(offered, resume, hasOwnId)
                : new(CallAction.Continue, same, Reason: null);
        }

        var nearest = current
            .OrderByDescending(one => one.SavedAt is not null)
            .ThenByDescending(one => one.Steps)
            .ThenByDescending(one => one.Differences.Count == 0)
            .ThenByDescending(one => one.HoldsProof == true)
            .ThenByDescending(one => one.SavedAt)
            .FirstOrDefault();
        return nearest switch
        {
            { Differences.Count: > 0 } => Answer(nearest, resume, hasOwnId),
            { IsReusable: false } => new(
                CallAction.KeepTrials,
                nearest,
                $"goes on with the trials of {nearest.Id}, which stays as it is"
            ),
            _ => new(CallAction.Begin, Sweep: null, Reason: null),
        };
    }

    private static CallDecision Answer(EarlierSweep old, bool? resume, bool hasOwnId)
    {
        var names = CountText.List([.. old.Differences.Select(Violation.Shorten)], MostShownDifferences);
        var hint = old.MayLackSeed ? " (if your script draws them at random, call torch.manual_seed first)" : "";
        var difference = $"differs from {old.Id} in {names}{hint}";
        var hasWork = old.SavedAt is not null;
        var isWorthAsking = hasWork && old.TrainingTime > ShortTraining && (!old.IsFinished || old.HoldsProof != false);
        return resume switch
        {
            true when hasWork => new(
                CallAction.KeepTrials,
                old,
                $"{difference}, and goes on with its trials if their proofs hold; {old.Id} stays as it is. "
                    + "The weights and the declared state come from its checkpoints; to train from new initial weights, use another name"
            ),
            null when isWorthAsking || hasOwnId => new(CallAction.Ask, old, Ask(old, difference)),
            null when hasWork => new(
                CallAction.Begin,
                old,
                $"is a new sweep, because it {difference}; to go on from the checkpoints of {old.Id} instead, interrupt this call, and repeat it with {Resume}"
            ),
            _ => new(CallAction.Begin, old, $"is a new sweep, because it {difference}; {old.Id} stays as it is"),
        };
    }

    private static string Ask(EarlierSweep old, string difference)
    {
        var state = old.IsFinished ? "has finished" : "is unfinished";
        var proof = old.HoldsProof switch
        {
            true => ", and its first step still gives the same result",
            false => ", and its first step may now give another result",
            null => "",
        };
        return $"this call {difference}. That sweep {state} after {Display.Format(old.TrainingTime)} of training{proof}.\n"
            + $"To go on from its checkpoints with the new code and data, add {Resume}. To train anew, add {NoResume}. Neither deletes anything.";
    }

    private static bool IsSame(EarlierSweep sweep) => sweep is { HasSameSettings: true, Differences.Count: 0 };

    /// <summary>Returns true if a sweep has kept all that an old one has trained.</summary>
    private static bool IsSuccessor(EarlierSweep sweep, EarlierSweep old) =>
        sweep.Continues == old.Id && sweep.SavedAt >= old.SavedAt;
}

/// <param name="Sweep">The sweep that the action concerns. Null if a new sweep differs from none.</param>
/// <param name="Reason">The question, or else the words that follow the id of the chosen sweep. Null if nothing differs.</param>
internal sealed record CallDecision(CallAction Action, EarlierSweep? Sweep, string? Reason);

internal enum CallAction
{
    /// <summary>Continue the sweep, or return its result.</summary>
    Continue,

    /// <summary>Start a new sweep.</summary>
    Begin,

    /// <summary>Start a new sweep with the trials of the old one.</summary>
    KeepTrials,

    /// <summary>Stop, and let the user decide.</summary>
    Ask,
}
