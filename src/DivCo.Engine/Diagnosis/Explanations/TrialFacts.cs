namespace DivCo.Engine.Diagnosis;

/// <summary>The facts about a trial that decide which cures it's offered.</summary>
/// <param name="Id">The trial's name in <c>start_from</c>.</param>
/// <param name="FirstStep">Number of steps that the trial has taken over from another one.</param>
/// <param name="HasOwnCode">True for a user's loop. It calls its own optimizers, so no setting clips or chooses a precision.</param>
/// <param name="Rates">The latest learning rates, by the places where the user sets them, such as <c>optimizers.G.lr</c>. NaN if one is unknown.</param>
public sealed record TrialFacts(string Id, int FirstStep, bool HasOwnCode, IReadOnlyDictionary<string, double> Rates)
{
    /// <summary>The user's word for the code that computes a gradient.</summary>
    public string Call => HasOwnCode ? "step" : "update";
}
