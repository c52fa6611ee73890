using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Collectives.Exchange;
using DivCo.Training.Checkpoints;
using DivCo.Training.Evaluation;
using DivCo.Training.Sampling;

namespace DivCo.Training.Loop;

/// <summary>Finishes a picture and the metrics of samples. It needs no sampler, so the training can continue meanwhile.</summary>
internal delegate (byte[] Png, IReadOnlyList<MetricSet> Sets) FinishSamples();

/// <summary>Makes the samples of a run's checkpoints on one rank. One thread at a time may use it, or the functions that it returns.</summary>
internal sealed class CheckpointSamples(TrainingRun run, CancellationToken cancel) : IDisposable
{
    private OwnMetrics? _ownMetrics;
    private Judge? _judge;

    private bool IsFirst => run.Communicator.Rank == 0;

    /// <summary>Makes the samples of a saved checkpoint without the other ranks, on any thread.</summary>
    /// <exception cref="CheckpointException">The checkpoint is gone or damaged.</exception>
    public FinishSamples MakeAlone(WrittenCheckpoint checkpoint) =>
        run.Replica.UseSampler(
            checkpoint,
            EnsureJudge().ReadExample(),
            sampler => Make(sampler, checkpoint.Manifest.Step),
            cancel
        );

    /// <summary>Makes the samples of the current state, after all earlier results. All ranks must call it between the same two steps.</summary>
    /// <returns>A function that only rank 0 may use.</returns>
    /// <exception cref="PeerLostException">Another rank is lost.</exception>
    public FinishSamples? MakeTogether(PauseExchange exchange)
    {
        exchange.WaitForResults(unfinished: 0, cancel);
        return run.Replica.UseSampler(checkpoint: null, EnsureJudge().ReadExample(), Use, cancel);

        FinishSamples? Use(Sampler own) => Share(own, exchange) is { } sampler ? Make(sampler, run.Replica.Step) : null;
    }

    /// <summary>Like <see cref="MakeTogether"/>, for the trial's start. Returns null for a Python step that has no method <c>sample</c>.</summary>
    public FinishSamples? MakeStartTogether(PauseExchange exchange, int step)
    {
        exchange.WaitForResults(unfinished: 0, cancel);
        return run.Replica.UseStartSampler(EnsureJudge().ReadExample(), Use, cancel);

        FinishSamples? Use(Sampler own) =>
            Share(own, exchange) is { Probe.HasSample: true } sampler ? Make(sampler, step) : null;
    }

    public void Dispose() => _ownMetrics?.Dispose();

    /// <summary>Returns the sampler for this rank's part of the samples. Null if rank 0 makes all of them instead.</summary>
    private Sampler? Share(Sampler own, PauseExchange exchange)
    {
        if (run.Communicator.Size > 1 && HaveSameInputs(own.Probe, exchange))
        {
            return new SharedSampler(own, run, exchange);
        }

        return IsFirst ? own : null;
    }

    /// <summary>Returns true if all ranks would make the same calls. A machine that has the training data may still lack held-out rows.</summary>
    private bool HaveSameInputs(SampleProbe probe, PauseExchange exchange)
    {
        var inputs = new
        {
            probe,
            EnsureJudge().RowCount,
            run.GetHeldOut(cancel)?.Sha256,
        };
        var own = SHA256.HashData(JsonSerializer.SerializeToUtf8Bytes(inputs));
        return exchange.Gather(own).All(other => other.SequenceEqual(own));
    }

    private Judge EnsureJudge() => _judge ??= OpenJudge();

    private Judge OpenJudge()
    {
        var (training, heldOut) = run.Replica.OpenRows(run.GetHeldOut(cancel));
        return new Judge(training, heldOut, cancel, run.Memo) { Megapixels = run.Replica.Config.ValidationMegapixels };
    }

    private FinishSamples Make(Sampler sampler, int step)
    {
        var config = run.Replica.Config;
        var draw = EnsureJudge().PreparePicture(sampler, config);
        var judge = EnsureJudge()
            .PrepareMetrics(sampler, seed: 0, config.ValidationExamples, isLast: step == config.Steps);
        List<MetricSet> own = [];
        if (config.Metrics.Count > 0 && sampler.Probe.HasImage)
        {
            _ownMetrics ??= IsFirst ? new(config.Metrics, sampler.Features.Host) : null;
            own.Add(EnsureJudge().MeasureOwn(sampler, _ownMetrics));
        }

        return () =>
        {
            var (png, diversity) = draw();
            return (png, [.. own, .. judge(), diversity]);
        };
    }
}
