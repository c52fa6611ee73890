using DivCo.Engine.Training;
using DivCo.Images;
using DivCo.Sweeps.Settings;

namespace DivCo.Workers;

/// <summary>A trial whose trained steps a command opens again on this machine.</summary>
public interface IPastTrial
{
    /// <summary>Returns the trial's settings, and the result of <see cref="TrainingHalf.OpenTrainingImages"/> for one of its steps.</summary>
    Task<(TrainingConfig Config, Dataset? Images)> OpenDataAsync(int step);

    /// <summary>Calls <paramref name="use"/> with a new replica that has the state after so many steps.</summary>
    Task<T> UseStateAsync<T>(int step, Func<Replica, T> use);
}
