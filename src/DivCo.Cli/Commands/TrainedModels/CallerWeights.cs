using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Cli.Commands;

/// <summary>Keeps a finished <c>Trial</c> in Python from giving the weights of a later training that has taken its id.</summary>
internal static class CallerWeights
{
    /// <summary>Python sets it to the last weights that its object knows.</summary>
    private const string Variable = "DIVCO_CALLER_WEIGHTS";

    /// <exception cref="CommandException">The trial's newest checkpoint has other weights than the caller expects.</exception>
    public static void Require(Checkpoint newest)
    {
        if (Environment.GetEnvironmentVariable(Variable) is [_, ..] expected && expected != newest.WeightsSha256)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{newest.TrialId} had finished when you got this Trial, but now has other weights, of step {newest.Step}. "
                    + "For those, take the trial from its sweep again. For the earlier ones, give their step as at_step=, "
                    + $"or open the snapshot that divco list shows, such as {TrialId.Parse(newest.TrialId).Sweep}-before-1"
            );
        }
    }
}
