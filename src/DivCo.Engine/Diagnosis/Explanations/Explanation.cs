using System.Globalization;
using DivCo.Formats;

namespace DivCo.Engine.Diagnosis;

/// <summary>The pure functions that write a finding for users: what has happened, where, on what it depends, and the cure.</summary>
public static class Explanation
{
    /// <summary>Weights go astray before they overflow, so a fork should start this many steps earlier.</summary>
    private const int ForkMargin = 100;

    /// <summary>Returns a few lines. Only those that name a place in the code are indented.</summary>
    /// <param name="badRows">Names of the rows at <see cref="Finding.BadPositions"/>.</param>
    /// <param name="isFatal">True if the trial ends with it.</param>
    public static string Write(Finding finding, IReadOnlyList<string> badRows, TrialFacts trial, bool isFatal)
    {
        string?[] lines =
        [
            DescribeDamage(finding, trial),
            .. DescribeOrigin(finding.Fault?.Origin),
            DescribeLoss(finding, trial),
            DescribeCause(finding, badRows, trial.Call, trial.HasOwnCode),
            finding.Blocker is null ? null : $"The examination is incomplete: {finding.Blocker}.",
            ChooseCure(finding, badRows, trial, isFatal),
            SuggestReplay(finding, trial),
        ];
        return string.Join('\n', lines.OfType<string>());
    }

    /// <summary>Returns the advice for a divergence about which nothing more is known.</summary>
    public static string AdviseBlindly(TrialFacts trial) =>
        trial.HasOwnCode
            ? $"Check the roots, logarithms and divisions in your code, or lower {DescribeRates(trial)}."
            : $"Lower {DescribeRates(trial)}, or the weights of the losses.";

    private static string DescribeDamage(Finding finding, TrialFacts trial)
    {
        var (step, update, cause) = finding;
        var target = finding.Fault?.Target;
        if (trial.HasOwnCode)
        {
            var applied = finding.AppliedIn is { } later ? $", and step {later} applied it" : "";
            return $"Step {step} left a NaN or an infinity in {target ?? "the state"}{applied}.";
        }

        if (cause == FaultCause.Optimizer)
        {
            return $"Step {step} spoiled {target}.";
        }

        var reason = target is null ? "" : $", because {target} wasn't finite";
        return $"Step {step} skipped the update {update}{reason}.";
    }

    private static IEnumerable<string> DescribeOrigin(FaultOrigin? origin)
    {
        if (origin is null)
        {
            return [];
        }

        var pass = origin.IsBackward ? " in the backward pass" : "";
        return [$"It began{pass}: {origin.Event}.", .. origin.Places.Select(place => $"  {place}")];
    }

    private static string? DescribeLoss(Finding finding, TrialFacts trial) =>
        finding switch
        {
            { Cause: FaultCause.Optimizer } or { Fault: null } => null,
            { Fault.Terms: [var term] } => $"The loss term {term} wasn't finite either.",
            { Fault.Terms: [_, ..] terms } => $"The loss terms {CountText.List(terms)} weren't finite either.",
            { Fault.Origin.Kind: FaultKind.Undefined or FaultKind.Data } when trial.HasOwnCode =>
                "The loss was finite. Buffers and the backward pass may also get values that torch.where, a mask or nan_to_num discards.",
            _ => "The loss was finite.",
        };

    private static string? DescribeCause(
        Finding finding,
        IReadOnlyList<string> badRows,
        string call,
        bool hasOwnCode
    ) =>
        finding.Cause switch
        {
            FaultCause.NotRepeated when hasOwnCode => "The step was finite when it was computed again.",
            FaultCause.NotRepeated =>
                $"The {call} was finite when it was computed again. Later {call}s may have moved the weights, or the device may be faulty.",
            FaultCause.Rows when badRows is [var row] =>
                $"The cause is {row}: with other examples, the {call} is finite.",
            FaultCause.Rows when badRows.Count > 1 =>
                $"The causes {(finding.BadPositions.Count < FaultExperiments.MaxBadRows ? "are" : "include")} {string.Join(", ", badRows)}: with other examples, the {call} is finite.",
            FaultCause.Rows when finding is { Blocker: null, BadPositions: [] } =>
                $"The cause is this combination of examples: the {call} is finite with other examples, and no example fails alone.",
            FaultCause.Rows => $"The cause is among the step's examples: with other examples, the {call} is finite.",
            FaultCause.Chance => "No example is to blame: the same examples are finite with other random numbers.",
            FaultCause.Step =>
                $"No example is to blame: it depends on the step's random numbers, or on its number (the parameter step is {finding.Step - 1}).",
            FaultCause.Weights when finding.Fault?.Origin?.Kind == FaultKind.State =>
                $"No example is to blame: an earlier {call} has spoiled the state.",
            FaultCause.Weights =>
                $"No example is to blame: with the present weights, the {call} fails on other steps' examples too.",
            FaultCause.Code when finding.Fault?.Origin?.Kind == FaultKind.Initial =>
                "No example is to blame: that tensor had such a value before the training.",
            FaultCause.Code => $"The {call} has never been finite, and no other examples help.",
            FaultCause.Unknown or FaultCause.Optimizer => null,
        };

    private static string? ChooseCure(Finding finding, IReadOnlyList<string> badRows, TrialFacts trial, bool isFatal)
    {
        var kind = finding.Fault?.Origin?.Kind;
        var isOverflow = kind is FaultKind.Overflow or FaultKind.HalfOverflow;
        var guard = DescribeGuard(kind, trial);
        var rows = badRows.Count == 1 ? "this example" : "these examples";
        var lowerRate = $"lower {DescribeRates(trial)}{DescribeFork(finding.Step, trial)}";
        var otherwise = guard is null ? "" : $" Or {guard}.";

        // One batch ends a loop, but a built-in task only ends after many skips.
        var isFrequent = isFatal && !trial.HasOwnCode;
        var clip = trial.HasOwnCode ? "clip it" : "set optimizer.max_grad_norm";
        return finding.Cause switch
        {
            FaultCause.Code when isOverflow && trial.HasOwnCode => $"{Capitalize(lowerRate)}{otherwise}",
            FaultCause.Rows when isFrequent && isOverflow =>
                $"Too many batches overflow. Unless their examples have extreme values, {lowerRate}.{otherwise}",
            FaultCause.Rows when isFrequent =>
                $"Too many batches have such examples. Fix or remove all of them.{otherwise}",
            FaultCause.Rows when badRows.Count == 0 => Capitalize(guard),
            FaultCause.Rows when isOverflow =>
                $"Fix or remove {rows}.{otherwise} If the data are ordinary, the weights are growing too large: lower {DescribeRates(trial)}.",
            FaultCause.Rows => $"Fix or remove {rows}.{otherwise}",
            FaultCause.Weights or FaultCause.Optimizer when kind == FaultKind.Undefined && guard is not null =>
                $"{Capitalize(guard)} If the curves show a divergence, also {lowerRate}.",
            FaultCause.Weights when kind == FaultKind.State => null,
            FaultCause.Weights or FaultCause.Optimizer =>
                $"{Capitalize(lowerRate)} Against single spikes of the gradient's norm, also {clip}."
                    + (kind == FaultKind.HalfOverflow ? otherwise : ""),
            FaultCause.Code when kind == FaultKind.Data => $"Fix the data.{otherwise}",
            FaultCause.Chance or FaultCause.Step or FaultCause.Code when guard is not null => Capitalize(guard),
            FaultCause.Code when !trial.HasOwnCode => "Check the data, the weights of the losses and their settings.",
            FaultCause.Unknown when isFatal => AdviseBlindly(trial),
            FaultCause.Unknown or FaultCause.NotRepeated or FaultCause.Chance or FaultCause.Step or FaultCause.Code =>
                null,
        };
    }

    /// <summary>Returns a clause that says how to change the code at the origin. Null if the user can't.</summary>
    private static string? DescribeGuard(FaultKind? kind, TrialFacts trial) =>
        !trial.HasOwnCode
            ? null
            : kind switch
            {
                FaultKind.HalfOverflow => "autocast to bfloat16, or compute that line in float32",
                FaultKind.Undefined => "guard the input of that operator, for example with clamp or a small epsilon",
                FaultKind.Overflow => "limit the values in that line, for example with clamp",
                FaultKind.Data => "replace such values before the loop computes with them, for example with nan_to_num",
                FaultKind.State or FaultKind.Initial => "check the code that creates that tensor",
                null => "check the roots, logarithms and divisions in your code",
            };

    private static string DescribeRates(TrialFacts trial) =>
        string.Join(" or ", trial.Rates.Select(rate => DescribeRate(rate.Key, rate.Value)));

    private static string DescribeRate(string place, double rate) =>
        double.IsNaN(rate) ? place : string.Create(CultureInfo.InvariantCulture, $"{place} (now {rate:g3})");

    /// <summary>Returns nothing for a loop, which has no <c>start_from</c>, or if a fork would save few steps, because the weights may be ruined from the first one.</summary>
    private static string DescribeFork(int step, TrialFacts trial) =>
        !trial.HasOwnCode && step - ForkMargin > trial.FirstStep
            ? $", and start from weights that were still good, such as start_from: {trial.Id}@{step - ForkMargin}"
            : "";

    private static string? SuggestReplay(Finding finding, TrialFacts trial) =>
        trial.HasOwnCode && finding.Fault?.Origin is null
            ? $"In Python, trial.replay({finding.Step}) runs the step with the weights that it had."
            : null;

    /// <summary>Returns a clause as a sentence.</summary>
    private static string? Capitalize(string? clause) =>
        clause is null ? null : $"{char.ToUpperInvariant(clause[0])}{clause[1..]}.";
}
