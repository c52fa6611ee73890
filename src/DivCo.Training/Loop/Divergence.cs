using DivCo.Protocol;
using DivCo.Training.Diagnosis;

namespace DivCo.Training.Loop;

/// <summary>The reason why a training can't go on: too many skipped updates, or a state that isn't finite.</summary>
/// <param name="Reason">A clause that says what is wrong.</param>
/// <param name="FirstSkip">The earliest of the skips that were too many. Null if the state isn't finite.</param>
internal sealed record Divergence(string Reason, SkippedUpdate? FirstSkip)
{
    private const int MaxNamed = 3;

    /// <summary>Returns the divergence of a replica between two steps. Null if it may go on, or be saved.</summary>
    /// <param name="checksState">True before a checkpoint. That reads the whole state.</param>
    public static Divergence? Find(Replica replica, bool checksState)
    {
        var isLast = replica.Step >= replica.Config.Steps;
        var excess = SkipLimit.FindExcess(replica.ReadHistory().Skips, isLast ? replica.Config.Steps : null);

        // Weights that aren't finite cause skips, so they are the better reason.
        if ((checksState || excess is not null || replica.MayBeSpoiled()) && replica.ListNonFinite() is [_, ..] names)
        {
            var named = string.Join(", ", names.Take(MaxNamed).Select(name => Violation.Shorten(name)));
            var others = names.Count > MaxNamed ? $" and {names.Count - MaxNamed} more" : "";
            return new($"after step {replica.Step}, there is a NaN or an infinity in {named}{others}", FirstSkip: null);
        }

        if (excess is null)
        {
            return null;
        }

        var part = excess.First.Outcome == UpdateOutcome.BadBuffers ? "changes to buffers weren't" : "gradient wasn't";
        return new($"{excess.Reason}, because its {part} finite", excess.First);
    }

    /// <summary>Returns the exception that ends the trial.</summary>
    /// <param name="explanation">Lines with the cause and the cure.</param>
    public DivergedException ToException(string explanation, FaultCause cause = FaultCause.Unknown)
    {
        var verdict = cause switch
        {
            FaultCause.Rows when FirstSkip is null => "a batch has spoiled the training",
            FaultCause.Rows => "too many batches have bad examples",
            FaultCause.Chance or FaultCause.Step or FaultCause.Code => "the training computes NaNs or infinities",
            FaultCause.Unknown or FaultCause.NotRepeated or FaultCause.Weights or FaultCause.Optimizer =>
                "the training has diverged",
        };
        return new($"{verdict}: {Reason}\n{explanation}");
    }
}
