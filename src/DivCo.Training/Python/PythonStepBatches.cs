using System.Diagnostics;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The batches of a user's step, as messages name them. One thread at a time may use this class.</summary>
internal abstract class PythonStepBatches : IDisposable
{
    private readonly TrainingConfig _config;

    private PythonStepBatches(TrainingConfig config) => _config = config;

    /// <summary>The file with the tensors that the server has read.</summary>
    public SharedFile File { get; } = new();

    /// <summary>Total time that callers have waited for the server to read rows.</summary>
    public TimeSpan Waited { get; private protected set; }

    /// <summary>The number of whole batches in one pass over the rows. Null if a <c>batch_sampler</c> ends the epochs.</summary>
    public int? StepsPerEpoch { get; private init; }

    /// <param name="dataset">Null if the step has its own Dataset.</param>
    /// <exception cref="TrainingConfigException">The data have fewer rows than one batch.</exception>
    public static PythonStepBatches Create(TrainingConfig config, Dataset? dataset, PythonStep step)
    {
        if (dataset is not null)
        {
            return new Served(config, BatchSource.For(dataset));
        }

        var rows = step.Definition.Rows ?? throw step.Child.Reject("it describes no Dataset");
        var loaders = step.Definition.DataloaderWorkers;
        return rows.HasSampler ? new Sampled(config, step, loaders) : new Shuffled(config, rows.Count, loaders);
    }

    public virtual int CountRows(int step, int shard) => _config.ShardRows;

    /// <summary>Returns the batch of a shard. It's valid until that of the same shard in another step is requested.</summary>
    /// <exception cref="DatasetException">A row is damaged.</exception>
    public abstract TrainingBatch Get(int step, int shard);

    /// <summary>Prepares a shard's batches that follow a step. Returns those that the child's loaders should read.</summary>
    public abstract IReadOnlyList<DatasetBatch> Prefetch(int step, int shard);

    /// <summary>Returns a shard's batch in which each row comes from the same position in a step of its own. It's valid until the next call for that shard.</summary>
    /// <param name="step">The step whose rows are replaced.</param>
    /// <param name="steps">For each row of the shard, the number of steps that were complete before it was drawn.</param>
    public abstract TrainingBatch Mix(int step, int shard, IReadOnlyList<int> steps);

    public virtual void Dispose() => File.Dispose();

    /// <summary>Rows of a folder. The file has room for each shard in two steps, and a background thread fills the next one.</summary>
    private sealed class Served : PythonStepBatches
    {
        private readonly IReadOnlyList<TensorField> _fields;
        private readonly Func<int, int, byte[][]> _read;
        private readonly Dictionary<int, (int Step, Task<ServedBatch> Batch)> _places = [];
        private readonly JobThread _reader;

        public Served(TrainingConfig config, BatchSource source)
            : base(config)
        {
            _fields = source.Fields;
            _read = source.CreateReader(config);
            StepsPerEpoch = source.Count / config.BatchSize;
            _reader = new("batch reader");
        }

        public override ServedBatch Get(int step, int shard)
        {
            var start = Stopwatch.GetTimestamp();
            var batch = Request(step, shard).GetAwaiter().GetResult();
            Waited += Stopwatch.GetElapsedTime(start);
            return batch;
        }

        public override IReadOnlyList<DatasetBatch> Prefetch(int step, int shard)
        {
            _reader.Wait(unfinished: int.MaxValue, TimeSpan.Zero, CancellationToken.None); // forgets finished jobs
            if (step + 1 < _config.Steps)
            {
                _ = Request(step + 1, shard);
            }

            return [];
        }

        public override ServedBatch Mix(int step, int shard, IReadOnlyList<int> steps)
        {
            var place = (2 * _config.DataShards) + shard;

            // Only the reader's thread may read. This job must not fail, because a later step would get its exception.
            var mixing = new Task<ServedBatch>(() => Write(place, ReadMixed(shard, steps)));
            _reader.Enqueue(() => mixing.RunSynchronously(TaskScheduler.Default));
            return mixing.GetAwaiter().GetResult();
        }

        public override void Dispose()
        {
            _reader.Dispose();
            base.Dispose();
        }

        private byte[][] ReadMixed(int shard, IReadOnlyList<int> steps)
        {
            byte[][] mixed = [.. _fields.Select(field => new byte[steps.Count * field.Bytes])];
            foreach (var rows in steps.Index().GroupBy(row => row.Item, row => row.Index))
            {
                foreach (var (source, target) in _read(rows.Key, shard).Zip(mixed))
                {
                    var bytes = target.Length / steps.Count;
                    foreach (var row in rows)
                    {
                        Array.Copy(source, row * bytes, target, row * bytes, bytes);
                    }
                }
            }

            return mixed;
        }

        private Task<ServedBatch> Request(int step, int shard)
        {
            var place = (2 * shard) + (step % 2);
            if (!_places.TryGetValue(place, out var held) || held.Step != step)
            {
                _places[place] = held = (step, _reader.Enqueue(() => Write(place, _read(step, shard))));
            }

            return held.Batch;
        }

        private ServedBatch Write(int place, byte[][] values)
        {
            var rows = _config.ShardRows;
            var offset = place * values.Sum(bytes => (long)bytes.Length);
            List<TensorEntry> tensors = [];
            foreach (var (field, bytes) in _fields.Zip(values))
            {
                File.Write(offset, bytes);
                tensors.Add(TensorEntry.For(field, rows, offset));
                offset += bytes.Length;
            }

            return new(tensors);
        }
    }

    /// <summary>Rows of the step's own Dataset. Each has its index and the number of its draw, which selects its random transforms.</summary>
    private abstract class Loaded(TrainingConfig config, int loaders) : PythonStepBatches(config)
    {
        /// <summary>The batches of the coming steps. Without them, each step at the end of an epoch would shuffle again.</summary>
        private readonly Dictionary<int, List<DatasetBatch>> _chosen = [];

        public override int CountRows(int step, int shard) => Get(step, shard).Indexes.Count;

        public override DatasetBatch Get(int step, int shard)
        {
            if (!_chosen.TryGetValue(step, out var shards))
            {
                _chosen[step] = shards = Choose(step);
            }

            return shards[shard];
        }

        public override IReadOnlyList<DatasetBatch> Prefetch(int step, int shard)
        {
            foreach (var past in _chosen.Keys.Where(other => other < step).ToList())
            {
                _chosen.Remove(past);
            }

            // Like PyTorch, keep two batches ahead for each loader.
            var depth = 1 + (2 * loaders);
            var later = Enumerable.Range(step + 1, Math.Min(depth, _config.Steps - step - 1));
            return [.. later.Select(other => Get(other, shard))];
        }

        /// <summary>Returns the batches of all shards in a step.</summary>
        protected abstract List<DatasetBatch> Choose(int step);
    }

    /// <summary>Rows of a Dataset in the order that a folder would have.</summary>
    private sealed class Shuffled : Loaded
    {
        private readonly ShardedSampler _sampler;

        public Shuffled(TrainingConfig config, int count, int loaders)
            : base(config, loaders)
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
    private sealed class Sampled(TrainingConfig config, PythonStep python, int loaders) : Loaded(config, loaders)
    {
        /// <summary>A new child runs the sampler from its start. It answers after this many batches, so that it doesn't seem to hang.</summary>
        private const int LongestJump = 4096;

        private long _reached;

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
            var first = (long)step * _config.DataShards;
            while (first - _reached > LongestJump)
            {
                List(_reached + LongestJump, count: 1);
            }

            return List(first, _config.DataShards);
        }

        private static bool IsPossible(DatasetBatch batch) =>
            batch is { Indexes.Count: > 0 } && batch.Draws.Count == batch.Indexes.Count;

        private List<DatasetBatch> List(long first, int count)
        {
            var batches = python.Child.Call(new DatasetRole.ListBatches(first, count));
            _reached = Math.Max(_reached, first + count);
            return batches.Count == count && batches.TrueForAll(IsPossible)
                ? batches
                : throw python.Child.Reject("the batches of its sampler are impossible");
        }
    }
}
