using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Training.Config;

/// <summary>The user's own step, written in PyTorch.</summary>
/// <param name="File">Path of the file that <c>divco.save_step</c> has written.</param>
public sealed record StepConfig(string File)
{
    [Setting(
        StepFields.Path,
        "File of your own step, written by divco.save_step: absolute, or relative to the sweep file. It replaces DivCo's networks and losses; see docs/steps.md."
    )]
    internal static StepConfig? Parse(TrialSpec trial, Func<string, string> networkFile) =>
        trial.HasStep ? new(networkFile(trial.Step)) : null;
}
