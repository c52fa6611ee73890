using DivCo.Engine.Diagnosis;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>The work that follows a step. It's the same on all ranks.</summary>
/// <param name="Measurement">True if the step's checkpoint gets its metrics.</param>
/// <param name="Reading">True if the ranks wait for their devices' numbers, and check them.</param>
/// <param name="Recovery">True for a checkpoint of the <see cref="RecoveryClock"/>. It depends on the time, so nothing else may depend on it.</param>
public readonly record struct DueWork(RunEnd End, bool Measurement, bool Report, bool Reading, bool Recovery)
{
    /// <summary>The training looks for a divergence at least every this many steps.</summary>
    public const int CheckEvery = SkipLimit.CheckEvery;

    /// <summary>True if the state is checked and saved.</summary>
    public bool Checkpoint => Measurement || End == RunEnd.Stop;

    /// <summary>True if the trial's patience may run out at this step, so that no other follows.</summary>
    public bool MayEndEarly { get; init; }

    /// <param name="isValidated">True if the step has ended with a loop's validation.</param>
    /// <param name="keepsValidation">True if that validation needs a checkpoint even if the run goes on.</param>
    public static DueWork After(
        int step,
        TrainingConfig config,
        RunEnd end = RunEnd.None,
        bool isValidated = false,
        bool keepsValidation = false,
        bool wantsRecovery = false
    )
    {
        var savesValidation = isValidated && (keepsValidation || wantsRecovery || end == RunEnd.Stop);
        var measurement = end == RunEnd.Close || savesValidation || step % config.CheckpointEvery == 0;
        var checkpoint = measurement || end == RunEnd.Stop;
        var report = end != RunEnd.None || isValidated || step % config.ReportEvery == 0;
        var reading = checkpoint || report || step % CheckEvery == 0;
        return new(end, measurement, report, reading, Recovery: wantsRecovery && !checkpoint);
    }

    /// <summary>Returns the first step after <paramref name="step"/> that the settings give any work, or else <paramref name="latest"/>.</summary>
    public static int FindNext(int step, TrainingConfig config, int latest)
    {
        var next = step + 1;
        while (next < latest && After(next, config) == default)
        {
            next++;
        }

        return next;
    }
}
