using DivCo.Engine.Diagnosis;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The numbers that an applied or skipped update leaves on the device.</summary>
/// <param name="Losses">Names the losses. Its own tensor may be gone.</param>
/// <param name="Values">
/// float64: the losses, then the squared norm of the gradient for each of <see cref="GanUpdate.Trained"/>, then the largest magnitude of each of
/// the new <see cref="GanUpdate.RunningStatistics"/>. The tensor is disposed once the journal has copied it.
/// </param>
/// <param name="Timeline">Says where the schedules of the learning rates begin.</param>
internal sealed record UpdateNumbers(GanUpdate Update, UpdateLosses Losses, Tensor Values, Timeline Timeline)
{
    /// <summary>Returns the update's record.</summary>
    /// <param name="step">Number of steps before the update's.</param>
    /// <param name="values">A copy of <see cref="Values"/>. More numbers may follow.</param>
    public UpdateRecord Decode(GanTask task, int step, ReadOnlySpan<double> values)
    {
        var squares = values.Slice(Losses.Count, Update.Trained.Count).ToArray();
        var largest = values.Slice(Losses.Count + squares.Length, Update.RunningStatistics.Count).ToArray();
        var outcome = (squares.All(double.IsFinite), largest.All(double.IsFinite)) switch
        {
            (false, _) => UpdateOutcome.BadGradient,
            (_, false) => UpdateOutcome.BadBuffers,
            _ => UpdateOutcome.Applied,
        };
        var norms = Update
            .Trained.Zip(squares)
            .GroupBy(part => task.GetNetwork(part.First), part => part.Second)
            .ToDictionary(network => network.Key, network => Math.Sqrt(network.Sum()));
        var rates = norms.Keys.ToDictionary(
            network => network,
            network => Timeline.Place(network, task.Config.GetOptimizer(network)).GetRate(step)
        );
        return new(step + 1, Update.Name, outcome, Losses.Decode(values), norms, rates);
    }
}
