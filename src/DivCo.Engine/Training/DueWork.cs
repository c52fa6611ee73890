using DivCo.Engine.Diagnosis;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>The work that follows a step. It's the same on all ranks.</summary>
/// <param name="IsLast">True if the run ends after the step.</param>
/// <param name="Checkpoint">True for a checkpoint with its metrics.</param>
/// <param name="Reading">True if the ranks wait for their devices' numbers, and check them.</param>
/// <param name="Recovery">True for a checkpoint of the <see cref="RecoveryClock"/>. It depends on the time, so nothing else may depend on it.</param>
public readonly record struct DueWork(bool IsLast, bool Checkpoint, bool Report, bool Reading, bool Recovery)
{
    /// <summary>The training looks for a divergence at least every this many steps.</summary>
    public const int CheckEvery = SkipLimit.CheckEvery;

    /// <param name="isValidated">True if the step has ended with a loop's validation.</param>
    public static DueWork After(int step, TrainingConfig config, bool isLast, bool isValidated, bool wantsRecovery)
    {
        var checkpoint = isLast || isValidated || step % config.CheckpointEvery == 0;
        var report = isLast || isValidated || step % config.ReportEvery == 0;
        var reading = checkpoint || report || step % CheckEvery == 0;
        return new(isLast, checkpoint, report, reading, Recovery: wantsRecovery && !checkpoint);
    }

    /// <summary>Returns the first step after <paramref name="step"/> that the settings give any work, or else <paramref name="latest"/>.</summary>
    public static int FindNext(int step, TrainingConfig config, int latest)
    {
        var next = step + 1;
        while (next < latest && After(next, config, isLast: false, isValidated: false, wantsRecovery: false) == default)
        {
            next++;
        }

        return next;
    }
}
