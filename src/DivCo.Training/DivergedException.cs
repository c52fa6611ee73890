using DivCo.Training.Config;
using DivCo.Training.Rules;

namespace DivCo.Training;

/// <summary>Thrown when a loss becomes NaN or infinite. The weights can't recover, and a retry would diverge at the same step.</summary>
public sealed class DivergedException(string message) : Exception(message)
{
    /// <summary>Throws if a loss of a step isn't finite.</summary>
    /// <exception cref="DivergedException">A loss isn't finite. The message names all such losses, the step and what to change.</exception>
    internal static void ThrowIfAny(int step, IReadOnlyDictionary<string, double> losses, TrainingConfig config)
    {
        var names = losses.Keys.Where(name => !double.IsFinite(losses[name])).ToList();
        if (names.Count == 0)
        {
            return;
        }

        var others = names.Count > 1 ? $" (not finite either: {string.Join(", ", names.Skip(1))})" : "";
        var advice = config.Step is null
            ? FormattableString.Invariant(
                $"lower optimizer.lr (now {config.GetOptimizer(TrainedNetworks.Generator).LearningRate}) or the weights of the losses, or set optimizer.clip"
            )
            : "check the roots, logarithms and divisions in the step, lower optimizer.lr, or set optimizer.clip";
        throw new DivergedException(
            FormattableString.Invariant(
                $"{names[0]} became {(double.IsNaN(losses[names[0]]) ? "NaN" : "infinite")} at step {step}{others}: the training has diverged; {advice}"
            )
        );
    }
}
