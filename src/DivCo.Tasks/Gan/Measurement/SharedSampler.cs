using DivCo.Engine.Training;
using DivCo.Platform;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Gan;

/// <summary>
/// A sampler whose batches the ranks of a run compute in turns. All ranks must make the same calls, and each gets all results. The rows and the random
/// numbers of a batch don't depend on its rank, so the results are those of <paramref name="own"/> alone.
/// </summary>
internal sealed class SharedSampler(BuiltInSampler own, TrainingRun run, PauseExchange exchange) : Sampler
{
    internal override bool IsRandom => own.IsRandom;

    internal override FeatureSource Features => own.Features;

    internal override Sampler Alone => own;

    internal override IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request) =>
        Share(draws.Chunk(own.Rows), batch => [.. own.Sample(batch, request)]);

    internal override IEnumerable<SampleResult> Share<T>(
        IEnumerable<T> jobs,
        Func<T, IReadOnlyList<SampleResult>> compute
    ) => jobs.Chunk(run.Communicator.Size).SelectMany(round => ComputeRound(round, compute));

    /// <param name="jobs">The job of each rank. The last ranks may have none.</param>
    private IEnumerable<SampleResult> ComputeRound<T>(T[] jobs, Func<T, IReadOnlyList<SampleResult>> compute)
    {
        var self = run.Communicator.Rank;
        var computed = self < jobs.Length ? compute(jobs[self]) : [];
        run.Replica.ThrowIfUnreliable();
        var record = SampleRecord.Encode(computed) ?? [];
        var lengths = exchange.Gather(BitConverter.GetBytes(record.Length));
        var records = exchange.Gather(record, rank =>
            Math.Clamp(BitConverter.ToInt32(lengths[rank]), 0, SampleRecord.MaxBytes)
        );
        ComputeCounter.Add();
        return Enumerable.Range(0, jobs.Length).SelectMany(rank => rank == self ? computed : Read(rank));

        // Each rank repeats a job whose results are too large to send.
        IReadOnlyList<SampleResult> Read(int rank) =>
            records[rank] is [] ? compute(jobs[rank]) : SampleRecord.Decode(records[rank]);
    }
}
