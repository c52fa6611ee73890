using DivCo.Training.Config;
using DivCo.Training.Torch;

namespace DivCo.Training.Export;

/// <summary>The settings of a <see cref="TrainedStep"/>.</summary>
/// <param name="Example">The row with which to probe the step.</param>
/// <param name="Runner">Reports the progress, and stops the work between two batches.</param>
public sealed record SampleOptions(TrainingConfig Config, StepRow Example, BatchRunner Runner)
{
    /// <summary>Seed of the random numbers of <c>sample</c>. Null for the trial's.</summary>
    public ulong? Seed { get; init; }

    /// <summary>False if nobody needs <c>measure</c>. It may read more than the example has.</summary>
    public bool Measures { get; init; } = true;
}
