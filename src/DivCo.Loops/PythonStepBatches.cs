using DivCo.Children;
using DivCo.Engine.Inputs;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The batches of a user's step, as messages name them. One thread at a time may use this class.</summary>
internal abstract class PythonStepBatches
{
    private readonly TrainingConfig _config;

    /// <summary>The batches of the coming steps. Without them, each step at the end of an epoch would shuffle again.</summary>
    private readonly Dictionary<int, List<DatasetBatch>> _chosen = [];

    private PythonStepBatches(TrainingConfig config) => _config = config;

    /// <summary>The number of whole batches in one pass over the rows. Null if a <c>batch_sampler</c> ends the epochs.</summary>
    public int? StepsPerEpoch { get; private init; }

    /// <exception cref="TrainingConfigException">The data have fewer rows than one batch.</exception>
    public static PythonStepBatches Create(TrainingConfig config, PythonStep step)
    {
        var rows = step.Definition.Rows ?? throw step.Child.Reject("it describes no Dataset");
        return rows.HasSampler ? new Sampled(config, step) : new Shuffled(config, rows.Count);
    }

    public int CountRows(int step, int shard) => Get(step, shard).Indexes.Count;

    public DatasetBatch Get(int step, int shard)
    {
        if (!_chosen.TryGetValue(step, out var shards))
        {
            _chosen[step] = shards = Choose(step);
        }

        return shards[shard];
    }

    /// <summary>Returns a shard's batches from one step until another.</summary>
    public IReadOnlyList<DatasetBatch> List(int first, int end, int shard) =>
        [.. Enumerable.Range(first, end - first).Select(step => Get(step, shard))];

    public void ForgetBefore(int step)
    {
        foreach (var past in _chosen.Keys.Where(other => other < step).ToList())
        {
            _chosen.Remove(past);
        }
    }

    /// <summary>Returns a shard's batch in which each row comes from the same position in a step of its own.</summary>
    /// <param name="step">The step whose rows are replaced.</param>
    /// <param name="steps">For each row of the shard, the number of steps that were complete before it was drawn.</param>
    public abstract DatasetBatch Mix(int step, int shard, IReadOnlyList<int> steps);

    /// <summary>Returns the batches of all shards in a step.</summary>
    protected abstract List<DatasetBatch> Choose(int step);

    /// <summary>Rows of a Dataset without a sampler, which each epoch shuffles anew.</summary>
    private sealed class Shuffled : PythonStepBatches
    {
        private readonly ShardedSampler _sampler;

        public Shuffled(TrainingConfig config, int count)
            : base(config)
        {
            if (config.BatchSize > count)
            {
                throw new TrainingConfigException(
                    $"trial.batch_size: {config.BatchSize} is more than the {count} examples of the Dataset; lower it."
                );
            }

            _sampler = new(config.Seed, count, config.BatchSize);
            StepsPerEpoch = _sampler.StepsPerEpoch;
        }

        public override DatasetBatch Mix(int step, int shard, IReadOnlyList<int> steps) =>
            new(
                [.. steps.Select((source, row) => Get(source, shard).Indexes[row])],
                [.. steps.Select((source, row) => Get(source, shard).Draws[row])],
                Get(steps.Contains(step) ? step : steps[0], shard).Epoch
            );

        protected override List<DatasetBatch> Choose(int step)
        {
            var rows = _config.ShardRows;
            long epoch = step / _sampler.StepsPerEpoch;
            var draws = Enumerable.Repeat(epoch, rows).ToList();
            var shards = _sampler.Batch(step).ToArray().Cast<object>().Chunk(rows);
            return [.. shards.Select(indexes => new DatasetBatch(indexes, draws, epoch))];
        }
    }

    /// <summary>The batches of the user's <c>batch_sampler</c>. Each shard takes the next one, also across the end of an epoch.</summary>
    /// <remarks>Only checks and replays ask for them. In the training, the child takes its own.</remarks>
    private sealed class Sampled(TrainingConfig config, PythonStep python) : PythonStepBatches(config)
    {
        /// <remarks>The rows of two batches may not fit together. So the rows that stay also take the places of the others.</remarks>
        public override DatasetBatch Mix(int step, int shard, IReadOnlyList<int> steps)
        {
            var kept = Enumerable.Range(0, steps.Count).Where(row => steps[row] == step).ToList();
            if (kept.Count == 0)
            {
                return Get(steps[0], shard);
            }

            var own = Get(step, shard);
            var rows = steps.Select((source, row) => source == step ? row : kept[row % kept.Count]).ToList();
            return new(rows.ConvertAll(row => own.Indexes[row]), rows.ConvertAll(row => own.Draws[row]), own.Epoch);
        }

        protected override List<DatasetBatch> Choose(int step)
        {
            using var loan = python.Borrow(CancellationToken.None);
            var count = _config.DataShards;
            var batches = python.Child.Call(new DatasetRole.ListBatches((long)step * count, count));
            return batches.Count == count && batches.TrueForAll(IsPossible)
                ? batches
                : throw python.Child.Reject("the batches of its sampler are impossible");
        }

        private static bool IsPossible(DatasetBatch batch) =>
            batch is { Indexes.Count: > 0 } && batch.Draws.Count == batch.Indexes.Count;
    }
}
