using DivCo.Collectives.Exchange;

namespace DivCo.Engine.Training;

/// <summary>Runs the steps of one rank, for as long as the trial's set of workers stays the same.</summary>
public interface IStepRunner : IDisposable
{
    /// <summary>Total time that the steps have waited for their rows.</summary>
    TimeSpan DataWait { get; }

    /// <summary>Total time during which collectives ran while the device was computing, so that they didn't make the steps longer.</summary>
    TimeSpan HiddenExchange { get; }

    /// <summary>Runs one step, or the rest of an interrupted one.</summary>
    /// <param name="stopRequested">Returns true if all ranks should stop after this step. Called only on rank 0.</param>
    /// <returns>True if rank 0 has asked all ranks to stop.</returns>
    /// <exception cref="PeerLostException">Another rank is lost. The state is that after its last complete update.</exception>
    bool Run(Func<bool> stopRequested, CancellationToken abort);

    /// <summary>Like <see cref="Run"/>, but may go on until <paramref name="end"/> steps are complete. All ranks run equally many.</summary>
    /// <remarks>After the trial's first step, a stop may return before any further one.</remarks>
    bool RunUntil(int end, Func<bool> stopRequested, CancellationToken abort) => Run(stopRequested, abort);
}
