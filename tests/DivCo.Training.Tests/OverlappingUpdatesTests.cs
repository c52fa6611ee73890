using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Rules;
using DivCo.Training.Steps;

namespace DivCo.Training.Tests;

/// <summary>Updates that train several networks, and networks that several updates train.</summary>
public sealed class OverlappingUpdatesTests
{
    private const string Trial = """
        {"steps": 5,
         "optimizer": {"lr": 0.01, "epsilon": 0.5, "weight_decay": 2, "schedule": "linear", "decay_from": 1, "clip": 1.5},
         "optimizers": {"D": {"type": "adamw", "lr": 0.03, "beta1": 0.9, "clip": 1, "warmup": 2, "schedule": "cosine", "final_factor": 0.2}}}
        """;

    /// <summary>The factors are those of PyTorch's LinearLR and CosineAnnealingLR, and the formulas those of its Adam and AdamW.</summary>
    [Fact]
    public void Each_network_has_its_own_optimizer_and_every_update_counts() => _ = Ranks.Run(1, communicator =>
        {
            var spec = SweepDefaults.Apply(new SweepSpec { Trial = TrialSpec.Parser.ParseJson(Trial) });
            var task = new OverlappingUpdates(TrainingConfig.Parse(SweepDefaults.Resolve(spec, []), path => path));
            using var state = new TrainingState(task);
            using var runner = new UpdateRunner(task, communicator, ActivationMemory.AllShards);
            var a = new PlainAdam(beta1: 0.5, isDecoupled: false);
            var b = new PlainAdam(beta1: 0.9, isDecoupled: true);
            double[] linear = [1, 1, 0.75, 0.5, 0.25];
            double[] cosine = [0.5, 1, 0.882843, 0.6, 0.317157];
            for (var step = 0; step < 5; step++)
            {
                // Each network's gradient is clipped alone, also in the update that trains both.
                for (var update = 0; update < 2; update++)
                {
                    a.Step(gradient: 1.5, 0.01 * linear[step]);
                    b.Step(gradient: -1, 0.03 * cosine[step]);
                }

                task.Begin(step);
                runner.RunStep(state);
            }

            Assert.Equal((15L, 5, 0), (state.Updates, state.Step, state.Next));
            Assert.Equal(a.Value, task.A.ValuesOf(0)[0], 1e-6);
            Assert.Equal(b.Value, task.B.ValuesOf(0)[0], 1e-6);
            Assert.Equal(
                ["a.exp_avg", "a.exp_avg_sq", "b.exp_avg", "b.exp_avg_sq"],
                TrainingStateTests.Snapshot(state).Moments.Select(moment => moment.Name)
            );
            return 0;
        });

    [Fact]
    public void A_picture_shows_ten_of_many_conditions()
    {
        using var task = new OverlappingUpdates(TestTrials.Config());
        Assert.Equal([0, 2, 4, 6, 9, 11, 13, 16, 18, 20], task.PictureConditions);
    }

    private sealed class PlainAdam(double beta1, bool isDecoupled)
    {
        private const double Beta2 = 0.999,
            Epsilon = 0.5,
            WeightDecay = 2;

        private double _first,
            _second;
        private int _count;

        public double Value { get; private set; }

        public void Step(double gradient, double rate)
        {
            if (isDecoupled)
            {
                Value *= 1 - (rate * WeightDecay);
            }
            else
            {
                gradient += WeightDecay * Value;
            }

            _count++;
            _first = (beta1 * _first) + ((1 - beta1) * gradient);
            _second = (Beta2 * _second) + ((1 - Beta2) * gradient * gradient);
            var deviation = Math.Sqrt(_second / (1 - Math.Pow(Beta2, _count))) + Epsilon;
            Value -= rate * _first / (1 - Math.Pow(beta1, _count)) / deviation;
        }
    }
}
