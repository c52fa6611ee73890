using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests;

/// <summary>
/// An artificial task with two networks, G and D, of one weight each: a and b. A step has three updates. The first one
/// trains a, the second one trains both, and the third one trains b. The loss is linear, so the gradients are known: 2 for a, and -3 for b.
/// </summary>
internal sealed class OverlappingUpdates : GanTask
{
    /// <param name="config">Has the optimizers.</param>
    public OverlappingUpdates(TrainingConfig config)
        : base(config.With(Tests.Terms.None), LabelledImages.WithoutImages(new string[23], 1, 32), ComputeDevice.Cpu)
    {
        A = Allocate(new TensorLayout([new TensorSpec("a", [1], InitialValue.Constant(0))]));
        B = Allocate(new TensorLayout([new TensorSpec("b", [1], InitialValue.Constant(0))]));
        NameNetwork("D", B);
        Updates = [new Linear([A], A, B), new Linear([A, B], A, B), new Linear([B], A, B)];
    }

    public FlatTensors A { get; }

    public FlatTensors B { get; }

    protected override Tensor CallGenerator(
        IReadOnlyList<FlatTensors> state,
        int condition,
        Tensor latents,
        Tensor input
    ) => throw new NotSupportedException();

    private sealed class Linear(IReadOnlyList<FlatTensors> trained, FlatTensors a, FlatTensors b) : GanUpdate
    {
        public override string LossName => "loss";

        public override IReadOnlyList<FlatTensors> Trained => trained;

        public override int StatisticsLength => 1;

        public override ShardOutput Forward(int shard)
        {
            var sum = zeros(1, float64);
            using var one = TorchSharp.ScalarExtensionMethods.ToScalar(1);
            foreach (var (tensors, name, slope) in new[] { (a, "a", 2.0), (b, "b", -3.0) })
            {
                using var factor = TorchSharp.ScalarExtensionMethods.ToScalar(slope);
                sum = sum.add(
                    (trained.Contains(tensors) ? tensors.Leaves : tensors.Constants)[name].to(float64) * factor,
                    one
                );
            }

            return new ShardOutput(sum, null, []);
        }

        public override IReadOnlyList<LossTerm> GlobalTerms(Tensor statistics) => [new("loss", 1, statistics[0])];
    }
}
