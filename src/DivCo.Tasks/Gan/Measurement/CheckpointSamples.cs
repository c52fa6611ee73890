using System.Security.Cryptography;
using System.Text;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Gan;

/// <summary>Finishes a picture and the metrics of samples. It needs no sampler, so the training can continue meanwhile.</summary>
internal delegate (byte[] Png, IReadOnlyList<MetricSet> Sets) FinishSamples();

/// <summary>Makes the samples of a run's checkpoints on one rank. One thread at a time may use it, or the functions that it returns.</summary>
internal sealed class CheckpointSamples(BuiltInReplica replica, TrainingRun run, CancellationToken cancel) : IDisposable
{
    private OwnMetrics? _ownMetrics;

    private Judge Judge =>
        field ??= new(
            new(replica.Dataset),
            replica.Measurement.GetHeldOut(cancel) is { } heldOut ? new(heldOut) : null,
            cancel
        );

    /// <summary>Makes the samples of a saved checkpoint without the other ranks, on any thread.</summary>
    /// <exception cref="CheckpointException">The checkpoint is gone or damaged.</exception>
    public FinishSamples MakeAlone(WrittenCheckpoint checkpoint) => replica.UseSampler(checkpoint, Make);

    /// <summary>Makes the samples of the current state, after all earlier results. All ranks must call it between the same two steps.</summary>
    /// <returns>A function that only rank 0 may use. Other ranks may get null.</returns>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public FinishSamples? MakeTogether(PauseExchange exchange)
    {
        exchange.WaitForResults(unfinished: 0, cancel);
        return replica.UseSampler(checkpoint: null, Use);

        FinishSamples? Use(BuiltInSampler own) => Share(own, exchange) is { } sampler ? Make(sampler) : null;
    }

    public void Dispose() => _ownMetrics?.Dispose();

    /// <summary>Returns the sampler for this rank's part of the samples. Null if rank 0 makes all of them instead.</summary>
    private Sampler? Share(BuiltInSampler own, PauseExchange exchange)
    {
        if (run.Communicator.Size > 1 && HaveSameRows(exchange))
        {
            return new SharedSampler(own, run, exchange);
        }

        return run.IsFirstRank ? own : null;
    }

    /// <summary>Returns true if all ranks would make the same calls. A machine that has the training data may still lack held-out rows.</summary>
    private bool HaveSameRows(PauseExchange exchange)
    {
        var own = SHA256.HashData(Encoding.UTF8.GetBytes(replica.Measurement.GetHeldOut(cancel)?.Sha256 ?? ""));
        return exchange.Gather(own).All(other => other.SequenceEqual(own));
    }

    private FinishSamples Make(Sampler sampler)
    {
        var config = replica.Config;
        var draw = Judge.PreparePicture(sampler, config.Seed);
        var judge = Judge.PrepareMetrics(sampler, seed: 0);
        List<MetricSet> own = [];
        if (config.Metrics.Count > 0)
        {
            _ownMetrics ??= run.IsFirstRank ? new(config.Metrics, sampler.Features.Host) : null;
            own.Add(Judge.MeasureOwn(sampler, _ownMetrics));
        }

        return () =>
        {
            var (png, diversity) = draw();
            return (png, [.. own, judge(), diversity]);
        };
    }
}
