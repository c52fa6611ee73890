using System.Diagnostics;
using System.Runtime.InteropServices;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The batches of a user's step, as messages name them. The server always chooses the rows. One thread at a time may use this class.</summary>
internal abstract class PythonStepBatches : IDisposable
{
    /// <summary>The file with the tensors that the server has read.</summary>
    public SharedFile File { get; } = new();

    /// <summary>Total time that callers have waited for the server to read rows.</summary>
    public TimeSpan Waited { get; private protected set; }

    /// <summary>The number of whole batches in one pass over the rows.</summary>
    public int StepsPerEpoch { get; private init; }

    /// <param name="dataset">Null if the step has its own Dataset.</param>
    /// <exception cref="TrainingConfigException">The data have fewer rows than one batch.</exception>
    public static PythonStepBatches Create(TrainingConfig config, Dataset? dataset, PythonStep step, int loaders) =>
        dataset is null ? new Loaded(config, step, loaders) : new Served(config, BatchSource.For(dataset));

    /// <summary>Returns the batch of a shard. It's valid until that of the same shard in another step is requested.</summary>
    /// <exception cref="DatasetException">A row is damaged.</exception>
    public abstract TrainingBatch Get(int step, int shard);

    /// <summary>Prepares the batches that follow a step. Returns those that the child's loaders should read.</summary>
    public abstract IReadOnlyList<DatasetBatch> Prefetch(int step, IReadOnlyList<int> shards);

    /// <summary>Returns a shard's batch in which each row comes from the same position in a step of its own. It's valid until the next call.</summary>
    /// <param name="steps">For each row of the shard, the number of steps that were complete before it was drawn.</param>
    public abstract TrainingBatch Mix(int shard, IReadOnlyList<int> steps);

    public virtual void Dispose() => File.Dispose();

    /// <summary>Rows of a folder or a pack. The file has room for each shard in two steps, and a background thread fills the next one.</summary>
    private sealed class Served : PythonStepBatches
    {
        private readonly TrainingConfig _config;
        private readonly IReadOnlyList<TensorField> _fields;
        private readonly Func<int, int, byte[][]> _read;
        private readonly Dictionary<int, (int Step, Task<ServedBatch> Batch)> _places = [];
        private readonly JobThread _reader;

        public Served(TrainingConfig config, BatchSource source)
        {
            _config = config;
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

        public override IReadOnlyList<DatasetBatch> Prefetch(int step, IReadOnlyList<int> shards)
        {
            _reader.Wait(unfinished: int.MaxValue, TimeSpan.Zero, CancellationToken.None); // forgets finished jobs
            foreach (var shard in step + 1 < _config.Steps ? shards : [])
            {
                _ = Request(step + 1, shard);
            }

            return [];
        }

        public override ServedBatch Mix(int shard, IReadOnlyList<int> steps)
        {
            // Only the reader's thread may read. This job must not fail, because a later step would get its exception.
            var mixing = new Task<ServedBatch>(() => Write(place: 2 * _config.DataShards, ReadMixed(shard, steps)));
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
            var rows = _config.BatchSize / _config.DataShards;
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
    private sealed class Loaded : PythonStepBatches
    {
        private readonly TrainingConfig _config;
        private readonly ShardedSampler _sampler;
        private readonly int _loaders;

        /// <summary>The rows of the coming steps. Without them, the sampler would shuffle in each step at the end of an epoch.</summary>
        private readonly Dictionary<int, int[]> _chosen = [];

        public Loaded(TrainingConfig config, PythonStep step, int loaders)
        {
            var rows = step.Definition.Rows ?? throw step.Child.Reject("it describes no Dataset");
            if (config.BatchSize > rows.Count)
            {
                throw new TrainingConfigException(
                    $"trial.batch_size: {config.BatchSize} is more than the {rows.Count} rows of the Dataset; lower it."
                );
            }

            _config = config;
            _loaders = loaders;
            StepsPerEpoch = rows.Count / config.BatchSize;
            _sampler = new(config.Seed, rows.Count, config.BatchSize)
            {
                Weights = rows.IsWeighted ? ReadWeights(step.Child, rows.Count) : null,
            };
        }

        public override DatasetBatch Get(int step, int shard)
        {
            if (!_chosen.TryGetValue(step, out var indices))
            {
                _chosen[step] = indices = _sampler.Batch(step).ToArray();
            }

            var rows = _config.BatchSize / _config.DataShards;
            var positions = Enumerable.Range(shard * rows, rows);
            return new(
                [.. positions.Select(at => indices[at])],
                [.. positions.Select(at => _sampler.NumberDraw(step, at))]
            );
        }

        public override IReadOnlyList<DatasetBatch> Prefetch(int step, IReadOnlyList<int> shards)
        {
            _chosen.Remove(step - 1);

            // Like PyTorch, keep two batches ahead for each loader.
            var depth = 1 + (2 * _loaders / Math.Max(1, shards.Count));
            var later = Enumerable.Range(step + 1, Math.Min(depth, _config.Steps - step - 1));
            return [.. later.SelectMany(_ => shards, Get)];
        }

        public override DatasetBatch Mix(int shard, IReadOnlyList<int> steps)
        {
            var indices = steps.Distinct().ToDictionary(step => step, step => _sampler.Batch(step).ToArray());
            var positions = Enumerable.Range(shard * steps.Count, steps.Count);
            return new(
                [.. steps.Zip(positions, (step, at) => indices[step][at])],
                [.. steps.Zip(positions, _sampler.NumberDraw)]
            );
        }

        private static double[] ReadWeights(PythonChild child, int count)
        {
            using var file = new SharedFile((long)count * sizeof(double));
            child.Call(new DatasetRole.WriteRowWeights(file.Handle));
            var weights = new double[count];
            file.Read(0, MemoryMarshal.AsBytes(weights.AsSpan()));
            return Array.TrueForAll(weights, weight => weight >= 0) && weights.Sum() is > 0 and < double.MaxValue
                ? weights
                : throw child.Reject("the weights of its rows are impossible");
        }
    }
}
