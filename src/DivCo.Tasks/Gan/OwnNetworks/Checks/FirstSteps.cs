using DivCo.Engine.RandomNumbers;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;

namespace DivCo.Tasks.Gan;

/// <summary>Tries the steps of a trial with own networks on the CPU, with random images. So all calls have the rows that they have in the training.</summary>
internal static class FirstSteps
{
    /// <param name="condition">Shape of one condition: [classes], or [C, H, W].</param>
    /// <exception cref="TrainingConfigException">A module can't be trained. The message says why.</exception>
    public static void Try(TrainingConfig config, long[] condition)
    {
        using var task = new AlternatingTask(config, new RandomImages(config, condition), OpenCpu());
        task.DrawWeights(config.Seed);
        var audit = new StepAudit(task);
        if (task.Networks.Losses is { } losses)
        {
            // A term may begin late, or end early.
            losses.RequireEffective(() =>
            {
                audit.Compute(step: 0, shard: 0);
                audit.Run(audit.FindFullStep(config.Steps));
            });
            return;
        }

        // Whole batches all have one size. Joined calls may have another one in the shards of negatives, and in later steps.
        var shards = Enumerable.Range(0, task.Networks.TakeWholeBatches ? 1 : Math.Min(2, config.NegativeShards));
        var steps = Enumerable.Range(0, task.Networks.TakeWholeBatches ? 1 : config.ContrastEvery);
        var calls = from shard in shards from step in steps select (Step: step, Shard: shard);
        foreach (var (step, shard) in calls.DistinctBy(call => task.Latents.RowsAt(call.Step, call.Shard)))
        {
            audit.Compute(step, shard);
        }
    }

    private static ComputeDevice OpenCpu()
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        return ComputeDevice.Cpu;
    }

    private sealed class RandomImages(TrainingConfig config, long[] shape)
        : ConditionedImages("random", config.Model.Channels, config.Model.ImageSize, sha256: "")
    {
        public override int Count => config.BatchSize;

        public override int Conditions => HasClasses ? (int)shape[0] : Count;

        internal override long[] ConditionShape => shape;

        internal override DatasetKind Kind => HasClasses ? DatasetKind.LabelledImages : DatasetKind.ImagePairs;

        private bool HasClasses => shape.Length == 1;

        internal override void CopySample(
            int index,
            Augmentation augmentation,
            Span<float> condition,
            Span<float> image
        )
        {
            CopyCondition(index % Conditions, condition);
            Draw(index, stream: 0, image);
        }

        internal override void CopyCondition(int condition, Span<float> values)
        {
            if (HasClasses)
            {
                values.Clear();
                values[condition] = 1;
                return;
            }

            Draw(condition, stream: 1, values);
        }

        private static void Draw(int index, int stream, Span<float> values)
        {
            NormalDistribution.Draw(new PhiloxSequence(0, StreamPurpose.SyntheticData), 0, index, stream, values);
            System.Numerics.Tensors.TensorPrimitives.Tanh(values, values);
        }
    }
}
