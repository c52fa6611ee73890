using DivCo.Collectives.Exchange;
using DivCo.Platform;

namespace DivCo.Engine.Training;

/// <summary>The collectives with which the ranks of a run work together between two steps. All ranks must make the same calls.</summary>
/// <remarks>Every method may throw a <see cref="PeerLostException"/>.</remarks>
/// <param name="results">Null on all ranks but 0.</param>
public sealed class PauseExchange(TrainingRun run, CheckpointResults? results)
{
    /// <summary>The number of the first collective of a pause. Lower numbers belong to the step before it.</summary>
    private const int FirstNumber = 1 << 30;

    private static readonly TimeSpan _waitPeriod = TimeSpan.FromSeconds(1);

    /// <summary>Returns the record of each rank.</summary>
    /// <param name="lengthOf">Returns the bytes in a rank's record.</param>
    public IReadOnlyList<byte[]> Gather(byte[] own, Func<int, int> lengthOf)
    {
        var first = new Operation(run.Replica.Updates - 1, FirstNumber);
        var last = run.Communicator.LastOperation;
        var next = last < first ? first : last with { Number = last.Number + 1 };
        return run.Communicator.GatherRecords(next, own, lengthOf);
    }

    /// <summary>Returns the record of each rank. All records have the same length.</summary>
    public IReadOnlyList<byte[]> Gather(byte[] own) =>
        run.Communicator.Size == 1 ? [own] : Gather(own, _ => own.Length);

    /// <summary>Waits until rank 0 has at most <paramref name="unfinished"/> results left to compute.</summary>
    /// <remarks>
    /// Results can keep rank 0 busy for longer than a collective or a worker without progress may take. So rank 0 regularly notifies the
    /// others, which count that as progress. If its computation hangs, its own lack of progress ends the run.
    /// </remarks>
    public void WaitForResults(int unfinished, CancellationToken abort)
    {
        var isDone = false;
        while (!isDone)
        {
            var isReady = results?.Wait(unfinished, _waitPeriod, abort) ?? true;
            isDone = Gather([Convert.ToByte(isReady)])[0][0] != 0;
            if (results is null)
            {
                ComputeCounter.Add();
            }
        }
    }
}
