using DivCo.Protocol;

namespace DivCo.Cli.Commands;

/// <summary>The pure decision of <c>divco.run</c>, <c>divco run</c> and <c>divco submit</c> about earlier work: the table of docs/reuse.md.</summary>
internal static class SameCall
{
    private const int MostShownDifferences = 5;
    private const string Resume = "resume=True (--resume)";

    /// <param name="sweeps">The sweeps with the call's id, or else with its name and the settings of its training.</param>
    /// <param name="resume">Null for the default.</param>
    /// <param name="id">The id that the user has chosen. Null if there is none.</param>
    public static CallDecision Decide(IReadOnlyList<EarlierSweep> sweeps, bool? resume, string? id = null)
    {
        if (Choose(sweeps, resume, hasId: id is not null) is not { } old)
        {
            return new(CallAction.Begin, Sweep: null, Reason: null);
        }

        var wouldRunTwice = old.IsRunning && (old.IsSame || id is not null);
        if (!old.HasWork && !wouldRunTwice)
        {
            return old is { IsSame: true, IsFinished: false } && resume != false
                ? new(CallAction.Continue, old, Reason: null)
                : new(CallAction.Begin, old, $"{old.Id} has no checkpoint{DescribeDifferences(old)}");
        }

        var situation = $"{old.Id} {DescribeState(old)}{DescribeDifferences(old)}";
        var anew = id is null ? "To train anew, pass resume=False (--no-resume)." : "To train anew, choose another id.";
        var trainsAnew = resume == false || (resume is null && old.IsFinished);
        return (trainsAnew, old) switch
        {
            (true, _) when id is not null => Stop(OfferToContinue(old, Resume), anew),
            (true, _) when wouldRunTwice => Stop($"To train anew, run divco stop {old.Id} first, or choose an id."),
            (true, _) when resume == false => new(CallAction.Begin, old, $"{situation}; that sweep stays as it is"),
            (true, _) => new(CallAction.Begin, old, $"{situation}. {OfferOldResult(old)}"),
            (_, { IsSame: true }) => new(CallAction.Continue, old, situation),
            (_, { Conflicts: [] }) when resume == true => new(CallAction.KeepTrials, old, situation),
            _ => Stop(OfferToContinue(old, Resume), anew),
        };

        CallDecision Stop(params string[] offers) =>
            new(CallAction.Stop, old, $"{situation}.\n{string.Join(' ', offers)} Nothing is deleted.");
    }

    /// <summary>Returns the sweep that the table means. An id means the newest one, and settings mean the nearest.</summary>
    private static EarlierSweep? Choose(IReadOnlyList<EarlierSweep> sweeps, bool? resume, bool hasId)
    {
        var valid = sweeps.Where(one => !IsAbandoned(one)).ToList();
        if (hasId)
        {
            return valid.MaxBy(one => one.SubmittedAt);
        }

        // If the code is changed back, the work that was trained meanwhile still counts.
        var ranked = valid
            .Where(old => old.IsFinished || old.IsRunning || !valid.Exists(one => IsSuccessor(one, old)))
            .OrderByDescending(one => one is { IsSame: true, IsRunning: true })
            .ThenByDescending(one => one.HasWork)
            .ThenByDescending(one => one.IsSame)
            .ThenByDescending(one => one.Conflicts.Count == 0)
            .ThenByDescending(one => one.Steps)
            .ThenByDescending(one => one.SubmittedAt)
            .ToList();

        // Going back to an older or shorter sweep leaves trained work behind. Only a proof that's known to hold justifies that.
        var nearest = ranked.FirstOrDefault();
        var proven = ranked.Find(one => one is { HasWork: true, Conflicts: [], HoldsProof: true });
        return nearest is { IsSame: false, HoldsProof: false } && proven is not null ? proven : nearest;

        // An attempt to keep trials changes nothing until their proofs have held. Only the same attempt takes it up.
        bool IsAbandoned(EarlierSweep attempt) =>
            attempt is { IsUnchecked: true, IsRunning: false }
            && sweeps.FirstOrDefault(one => one.Id == attempt.Continues) is { } old
            && (!attempt.IsSame || !IsSuccessor(attempt, old) || (attempt.HasFailed && resume != true));
    }

    /// <summary>Returns true if a sweep has kept all that an old one has trained.</summary>
    private static bool IsSuccessor(EarlierSweep sweep, EarlierSweep old) =>
        sweep.Continues == old.Id && !(old.SavedAt > sweep.SubmittedAt);

    private static string DescribeState(EarlierSweep old) =>
        old switch
        {
            { IsRunning: true } => "is still running",
            { IsFinished: true, HasFailed: true } => "has diverged",
            { IsFinished: true } => "has finished",
            _ => "is unfinished",
        };

    private static string DescribeDifferences(EarlierSweep old)
    {
        var hint = old.MayLackSeed ? " (if your script draws them at random, call torch.manual_seed first)" : "";
        return old.IsSame
            ? ""
            : $", and this call differs in {CountText.List(old.Differences, MostShownDifferences)}{hint}";
    }

    /// <summary>The offer has the id, because from now on the settings find the new sweep.</summary>
    private static string OfferOldResult(EarlierSweep old) =>
        OfferToContinue(old, $"resume=True, id=\"{old.Id}\" (--resume --id {old.Id})");

    private static string OfferToContinue(EarlierSweep old, string options) =>
        old switch
        {
            { Conflicts.Count: > 0 } =>
                $"Its trials can't continue with {CountText.List(old.Conflicts, MostShownDifferences)}: "
                    + $"set that as before, and pass {options}, or take its weights with start_from: {old.Id}.",
            { IsSame: true, IsFinished: true } => $"To get its result instead, pass {options}.",
            { HoldsProof: false } =>
                $"Its first step may now give another result. To continue it if its proofs hold, pass {options}.",
            _ => $"To continue it, pass {options}.",
        };
}

/// <param name="Sweep">The sweep that the call has found. Null if there is none.</param>
/// <param name="Reason">The state of that sweep, the differences, and the user's choices. Null if there is nothing to say.</param>
internal sealed record CallDecision(CallAction Action, EarlierSweep? Sweep, string? Reason);

internal enum CallAction
{
    /// <summary>Continue the sweep, or return its result.</summary>
    Continue,

    /// <summary>Start a new sweep.</summary>
    Begin,

    /// <summary>Start a new sweep with the trials of the old one.</summary>
    KeepTrials,

    /// <summary>Train nothing, and let the user decide.</summary>
    Stop,
}
