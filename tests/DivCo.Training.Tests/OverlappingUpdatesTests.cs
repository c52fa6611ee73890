using DivCo.Api.V1;
using DivCo.Engine.Training;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Training.Tests.Gan;

namespace DivCo.Training.Tests;

/// <summary>Updates that train several networks, and networks that several updates train.</summary>
public sealed class OverlappingUpdatesTests
{
    private const string Trial = """
        {"steps": 5,
         "optimizer": {"lr": 0.01, "epsilon": 0.5, "weight_decay": 2, "schedule": "linear", "decay_from": 1, "max_grad_norm": 1.5},
         "optimizers": {"D": {"type": "adamw", "lr": 0.03, "beta1": 0.9, "max_grad_norm": 1, "warmup": 2, "schedule": "cosine", "final_factor": 0.2}}}
        """;

    /// <summary>The factors are those of PyTorch's LinearLR and CosineAnnealingLR, and the formulas those of its Adam and AdamW.</summary>
    [Fact]
    public void Each_network_has_its_own_optimizer_and_every_update_counts() => _ = Ranks.Run(1, communicator =>
        {
            var spec = ResolvedSpec.Of(new SweepSpec { Trial = TrialSpec.Parser.ParseJson(Trial) }).Complete;
            var task = new OverlappingUpdates(TrainingConfig.Parse(SweepDefaults.Resolve(spec, [])));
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

    /// <summary>
    /// The factor 1e20 leaves the gradient finite, but not its square. The state is transferred after every update, and so also between a skip
    /// and the end of its step.
    /// </summary>
    [Theory]
    [InlineData(double.NaN, false)]
    [InlineData(1e20, false)]
    [InlineData(double.NegativeInfinity, true)]
    public void A_skipped_update_moves_no_average_and_does_not_count_for_Adam(double fault, bool transfers) =>
        _ = Ranks.Run(1, communicator =>
        {
            const string trial = """
                {"steps": 4, "shards": {"data": 1},
                 "optimizer": {"lr": 0.01, "beta1": 0.5, "epsilon": 0.5, "weight_decay": 2, "ema_decay": 0.1}}
                """;
            var spec = ResolvedSpec.Of(new SweepSpec { Trial = TrialSpec.Parser.ParseJson(trial) }).Complete;
            var config = TrainingConfig.Parse(SweepDefaults.Resolve(spec, []));
            (int Step, string Update)[] skips = [(0, "a"), (1, "b"), (2, "both")];
            using var first = new TrainingState(new OverlappingUpdates(config) { Factor = Factor });
            using var second = new TrainingState(new OverlappingUpdates(config) { Factor = Factor });
            var state = first;
            List<double> averages = [];
            while (state.Step < 4)
            {
                using var runner = new UpdateRunner(state.Task, communicator, ActivationMemory.AllShards);
                state.Task.Begin(state.Step);
                state.Commit(runner.Run(state.Task.Updates[state.Next], state.Updates));
                state = transfers ? Transfer(state) : state;
                if (state.Next == 0)
                {
                    averages.Add(state.Generating[0].ValuesOf(0)[0]);
                }
            }

            // Each weight gets two updates in a step. The average of a moves only in steps that skip neither of them.
            var a = new PlainAdam(beta1: 0.5, isDecoupled: false);
            var b = new PlainAdam(beta1: 0.5, isDecoupled: false);
            var average = 0.0;
            List<double> expectedAverages = [];
            foreach (var (ofA, ofB) in new[] { (1, 2), (2, 1), (1, 1), (2, 2) })
            {
                Repeat(ofA, () => a.Step(gradient: 2, 0.01));
                Repeat(ofB, () => b.Step(gradient: -3, 0.01));
                average = ofA == 2 ? (0.1 * average) + (0.9 * a.Value) : average;
                expectedAverages.Add(average);
            }

            Assert.Equal(a.Value, state.Task.State[0].ValuesOf(0)[0], 1e-7);
            Assert.Equal(b.Value, state.Task.State[1].ValuesOf(0)[0], 1e-7);
            Assert.All(expectedAverages.Zip(averages), pair => Assert.Equal(pair.First, pair.Second, 1e-7));
            Assert.Equal(skips, state.KnownSkips.Recent.Select(skip => (skip.Step - 1, skip.Update)));
            var gauges = state.ReadHistory().Gauges;
            Assert.Equal((2, 3, 0.01), (gauges["grad_norm/G"], gauges["grad_norm/D"], gauges["lr/D"]));
            return 0;

            double Factor(int step, string update) => skips.Contains((step, update)) ? fault : 1;

            TrainingState Transfer(TrainingState from)
            {
                var to = from == first ? second : first;
                foreach (var (target, source) in to.Weights.Concat(to.Moments).Zip(from.Weights.Concat(from.Moments)))
                {
                    target.Tensors.CopyFrom(source.Tensors);
                }

                to.SetProgress(from.Updates, from.ReadHistory());
                return to;
            }

            static void Repeat(int times, Action action)
            {
                for (var i = 0; i < times; i++)
                {
                    action();
                }
            }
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
