using DivCo.Api.V1;
using DivCo.Sweeps.Settings;

namespace DivCo.Cluster.Trials;

/// <summary>Pure rules that compare a contrastive loss with the loss of a guess.</summary>
internal static class ContrastMargin
{
    /// <summary>First step at which the term can count as inert. Before it, an encoder may still give all images the same features.</summary>
    private const int FirstStep = 500;

    /// <summary>With a smaller margin, the term's gradient is too small to change the images.</summary>
    private const double Inert = 0.05;

    /// <summary>Returns 1 - L / ln(N + 1), for the loss L of one query with N negatives: 0 for a guess, and 1 if the positive is always found.</summary>
    /// <param name="loss">A value of <c>loss_contra</c>. It's the sum of both directions of task unpaired, and may be a sum over the batch.</param>
    public static double Of(double loss, TrialSpec trial)
    {
        var queries = trial.ContrastiveReduction == "sum" ? trial.BatchSize : 1;
        var directions = trial.Task == TaskKinds.Unpaired ? 2 : 1;
        return 1 - (loss / queries / directions / Math.Log(trial.Negatives + 1));
    }

    /// <summary>Returns a warning with a better temperature if the term is inert. Null if it acts, or if it's too early to tell.</summary>
    /// <param name="loss">The mean of <c>loss_contra</c> between the checkpoint of <paramref name="step"/> and the one before.</param>
    public static string? Advise(int step, double loss, TrialSpec trial)
    {
        var margin = Of(loss, trial);

        // The number of negatives in a user's step is unknown.
        if (!trial.HasNegatives || step < FirstStep || trial.LambdaContra == 0 || !(Math.Abs(margin) < Inert))
        {
            return null;
        }

        // If all negatives are less similar to the query than the positive by d, then L = ln(1 + N exp(-d / tau)). The term acts if tau is near d.
        var gap = -Math.Log((Math.Pow(trial.Negatives + 1, 1 - margin) - 1) / trial.Negatives);
        var tau = Math.Max(1e-6, trial.Tau * Math.Max(0.001, Math.Abs(gap)));
        return FormattableString.Invariant(
            $"at step {step}, the contrastive loss hardly acts: loss_contra is {loss:0.###} on average, and a guess gives {loss / (1 - margin):0.###}; lower tau from {trial.Tau:G3} to {tau:G1}"
        );
    }
}
