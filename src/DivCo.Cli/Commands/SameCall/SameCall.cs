using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>The pure decision of <c>divco.run</c>, <c>divco run</c> and <c>divco submit</c> about earlier work: the table of docs/reuse.md.</summary>
internal static class SameCall
{
    private const int MostShownDifferences = 5;

    private enum Situation
    {
        /// <summary>There is no sweep, or it has trained nothing.</summary>
        NoWork,
        SameUnfinished,

        /// <summary>Like <see cref="SameUnfinished"/>, but only the user knows whether all of the data are the same.</summary>
        Uncompared,
        SameFinished,

        /// <summary>The code and the data are the same, and the call asks for more, such as steps or trials.</summary>
        More,

        /// <summary>The call differs, but perhaps only because divco has changed. Only the user knows.</summary>
        Upgraded,
        OtherFinishedOrRunning,
        OtherInterrupted,
    }

    /// <param name="sweeps">The sweep with the call's id, or else those with its name and the settings of its training.</param>
    public static CallDecision Decide(IReadOnlyList<EarlierSweep> sweeps, ResumeChoice choice)
    {
        if (Choose(sweeps) is not { } old)
        {
            return choice.Mode == Resume.Named
                ? new(
                    CallAction.Stop,
                    Sweep: null,
                    $"there is no sweep {choice.Id} to resume; divco list shows the ids"
                )
                : new(CallAction.Begin, Sweep: null, Reason: null);
        }

        var action = (Classify(old, hasId: choice.Id is not null), choice.Mode) switch
        {
            (Situation.NoWork, _) or (_, Resume.No) => CallAction.Begin,
            (Situation.Uncompared, Resume.Default) => CallAction.Stop,
            (Situation.SameUnfinished or Situation.Uncompared, _) => CallAction.Continue,
            (Situation.Upgraded, Resume.Named) when old.HasResult => CallAction.Continue,
            (Situation.Upgraded, Resume.Named) => CallAction.KeepTrials,
            (Situation.Upgraded, Resume.Default) when old.IsFinished => CallAction.Begin,
            (Situation.Upgraded, _) => CallAction.Stop,
            (_, Resume.Default) => CallAction.Begin,
            (Situation.SameFinished, Resume.Yes or Resume.Named) => CallAction.Continue,
            (Situation.More, Resume.Yes or Resume.Named) => CallAction.KeepTrials,
            (Situation.OtherFinishedOrRunning or Situation.OtherInterrupted, Resume.Named)
                when old.Conflicts.Count == 0 => CallAction.KeepTrials,
            (Situation.OtherFinishedOrRunning, _) => CallAction.Begin,
            (Situation.OtherInterrupted, _) => CallAction.Stop,
        };
        return Explain(action, old, choice);
    }

    /// <summary>Returns the options that continue a sweep across an edit.</summary>
    public static string FormatNaming(string id) => $"resume=\"{id}\" (--resume-id {id})";

    /// <summary>Returns the sweep that the table means. One with the same code and data wins over any other one.</summary>
    private static EarlierSweep? Choose(IReadOnlyList<EarlierSweep> sweeps) =>
        sweeps
            .OrderByDescending(one => one is { IsSameCall: true, IsRunning: true })
            .ThenByDescending(one => one is { IsSameTraining: true, HasWork: true })
            .ThenByDescending(one => one.IsSameCall)
            .ThenByDescending(one => one.HasWork)
            .ThenBy(one => one.MayDifferByUpgrade ? one.Edits.Count : int.MaxValue)
            .ThenByDescending(one => one.Steps)
            .ThenByDescending(one => one.SubmittedAt)
            .FirstOrDefault();

    /// <param name="hasId">True if the call has the sweep's id. That is taken even if the sweep has trained nothing.</param>
    private static Situation Classify(EarlierSweep old, bool hasId) =>
        old switch
        {
            { IsSameCall: true, IsFinished: false, Uncompared.Count: > 0, HasWork: true } => Situation.Uncompared,
            { IsSameCall: true, IsFinished: false } => Situation.SameUnfinished,
            { HasWork: false } when !hasId => Situation.NoWork,
            { IsSameCall: true } => Situation.SameFinished,
            { IsSameTraining: true } => Situation.More,
            { MayDifferByUpgrade: true } => Situation.Upgraded,
            { IsFinished: true } or { IsRunning: true } => Situation.OtherFinishedOrRunning,
            _ => Situation.OtherInterrupted,
        };

    /// <summary>Adds the reason. A new sweep can't begin under an id that is taken, or beside an equal one that is running.</summary>
    private static CallDecision Explain(CallAction action, EarlierSweep old, ResumeChoice choice)
    {
        var facts = $"{old.Id} {DescribeState(old)}{DescribeDifferences(old)}";
        return action switch
        {
            CallAction.Stop when old is { IsSameCall: true, Uncompared.Count: > 0 } => Stop(
                $"divco has found no change, but couldn't compare {CountText.List(old.Uncompared, MostShownDifferences)} completely. "
                    + "If the data are the same, pass resume=True (--resume). To train anew, pass resume=False (--no-resume). "
                    + "divco doesn't ask if you declare the data, as in divco.Data(loader, files=[...]) or version=\"1\"."
            ),
            CallAction.Begin or CallAction.Stop when choice.Id is not null => Stop(
                $"{OfferToContinue(old)} To train anew, choose another id, or free this one with divco delete {old.Id}."
            ),
            CallAction.Begin when old is { IsSameCall: true, IsRunning: true } => Stop(
                $"To train anew, run divco stop {old.Id} first, or choose an id."
            ),
            CallAction.Stop when old.MayDifferByUpgrade => Stop(
                $"{OfferToContinue(old)} To train anew, pass resume=False (--no-resume)."
            ),
            CallAction.Stop => Stop($"{OfferToContinue(old)} To train anew, remove resume=True (--resume)."),
            CallAction.Begin when old is { HasWork: true, IsRunning: false } && choice.Mode != Resume.No => new(
                action,
                old,
                $"{facts}. {OfferToContinue(old)}"
            ),
            CallAction.Begin => new(action, old, $"{facts}; that sweep stays as it is"),
            CallAction.Continue or CallAction.KeepTrials => new(
                action,
                old,
                old.HasWork || !old.IsSameCall ? facts : null
            ),
        };

        CallDecision Stop(string offers) => new(CallAction.Stop, old, $"{facts}.\n{offers} Nothing is deleted.");
    }

    private static string DescribeState(EarlierSweep old) =>
        old switch
        {
            { IsRunning: true } => "is still running",
            { IsFinished: true, HasFailed: true } => "has diverged",
            { IsFinished: true } => "has finished",
            { HasWork: false } => "has no checkpoint",
            _ => "is unfinished",
        };

    private static string DescribeDifferences(EarlierSweep old)
    {
        var hint = old.MayLackSeed ? " (if your script draws them at random, call torch.manual_seed first)" : "";
        var differences = CountText.List([.. old.Conflicts, .. old.Additions, .. old.Edits], MostShownDifferences);
        return old.IsSameCall ? "" : $", and this call differs in {differences}{hint}";
    }

    /// <summary>The offers have the id, because the settings may find a new sweep from now on.</summary>
    private static string OfferToContinue(EarlierSweep old) =>
        old switch
        {
            { Conflicts.Count: > 0, HasWork: false } => "So it's another training.",
            { Conflicts.Count: > 0, IsFinished: false, IsRunning: false } =>
                $"Its trials can't continue with {CountText.List(old.Conflicts, MostShownDifferences)}. "
                    + $"To finish it as it began, run divco resume {old.Id}.",
            { Conflicts.Count: > 0 } =>
                $"Its trials can't continue with {CountText.List(old.Conflicts, MostShownDifferences)}: "
                    + $"set that as before, or take its weights with start_from: {old.Id}.",
            { MayDifferByUpgrade: true } => "Another version of divco has begun it, which may be the only cause. "
                + $"If your code and data are the same, pass {FormatNaming(old.Id)} and inexact=True (--inexact).",
            { IsSameCall: true, IsFinished: true } => $"To get its result instead, pass {FormatNaming(old.Id)}.",
            { IsFinished: false, IsRunning: false, Edits.Count: > 0 } =>
                $"To finish it as it began, run divco resume {old.Id}. To continue it with this change, pass {FormatNaming(old.Id)}.",
            _ => $"To continue it, pass {FormatNaming(old.Id)}.",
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

    /// <summary>Keep the sweep's state as a snapshot, and go on with its trials.</summary>
    KeepTrials,

    /// <summary>Train nothing, and let the user decide.</summary>
    Stop,
}
