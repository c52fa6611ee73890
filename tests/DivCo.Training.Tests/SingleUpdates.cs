using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests;

/// <summary>Shortcuts for tests that run updates one by one, without a training loop.</summary>
internal static class SingleUpdates
{
    /// <summary>Returns the communicator of a single rank, which opens no connection.</summary>
    public static Communicator JoinAlone()
    {
        var quorum = new Quorum("alone", epoch: 1, ["alone"], [new Uri("http://localhost/")]);
        return new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, CancellationToken.None);
    }

    /// <param name="number">The number of the update in the trial.</param>
    public static UpdateSum Run(this UpdateRunner runner, GanUpdate update, long number) =>
        runner.Run(update, exchange => exchange(number));

    /// <summary>Reads the whole loss and its terms from the device.</summary>
    public static IReadOnlyDictionary<string, double> Read(this UpdateLosses losses) =>
        losses.Decode(ComputeDevice.Read<double>(losses.Values));

    /// <summary>Computes and applies the updates of the step that the task has begun.</summary>
    public static void RunStep(this UpdateRunner runner, TrainingState state)
    {
        foreach (var update in state.Task.Updates)
        {
            state.Commit(runner.Run(update, state.Updates));
        }
    }
}
