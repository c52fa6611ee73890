using DivCo.Cli.Output;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>The only way of training whose trials a command takes.</summary>
/// <param name="Refusal">The error for a trial of the other way.</param>
internal sealed record RequiredWay(TrainingWay Way, string Refusal)
{
    /// <exception cref="CommandException">The trial has the other way.</exception>
    public void Check(TrainingWay found)
    {
        if (found != Way)
        {
            throw new CommandException(ExitCode.Usage, Refusal);
        }
    }
}
