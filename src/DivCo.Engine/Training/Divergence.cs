using DivCo.Engine.Diagnosis;
using DivCo.Formats;

namespace DivCo.Engine.Training;

/// <summary>The reason why a training can't go on: too many skipped updates, or a state that isn't finite.</summary>
/// <param name="Reason">A clause that says what is wrong.</param>
public sealed record Divergence(string Reason)
{
    private const int MaxNamed = 3;

    /// <summary>Finds the cause of the earliest of the skips that were too many. Null if the state isn't finite.</summary>
    public Func<TrainingRun, Deadline, Finding>? ExamineSkip { get; init; }

    /// <summary>Reads a replica's whole state. Returns null if it's finite.</summary>
    public static Divergence? FindInState(Replica replica)
    {
        var names = replica.ListNonFinite();
        if (names.Count == 0)
        {
            return null;
        }

        var named = string.Join(", ", names.Take(MaxNamed).Select(name => Violation.Shorten(name)));
        var others = names.Count > MaxNamed ? $" and {names.Count - MaxNamed} more" : "";
        return new($"after step {replica.Step}, there is a NaN or an infinity in {named}{others}");
    }

    /// <summary>Returns the exception that ends the trial.</summary>
    /// <param name="explanation">Lines with the cause and the cure.</param>
    public DivergedException ToException(string explanation, FaultCause cause = FaultCause.Unknown)
    {
        var verdict = cause switch
        {
            FaultCause.Rows when ExamineSkip is null => "a batch has spoiled the training",
            FaultCause.Rows => "too many batches have bad examples",
            FaultCause.Chance or FaultCause.Step or FaultCause.Code => "the training computes NaNs or infinities",
            FaultCause.Unknown or FaultCause.NotRepeated or FaultCause.Weights or FaultCause.Optimizer =>
                "the training has diverged",
        };
        return new($"{verdict}: {Reason}\n{explanation}");
    }
}
