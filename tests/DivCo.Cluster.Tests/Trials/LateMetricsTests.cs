using System.Text;
using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Formats;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>A checkpoint may be known before its metrics, and every new quorum reports the checkpoints on disk again.</summary>
public sealed class LateMetricsTests
{
    [Fact]
    public async Task A_validation_is_recorded_once_and_before_the_losses_of_later_steps()
    {
        using var folder = new TemporaryFolder();
        var path = Path.Combine(folder.Path, "metrics.jsonl");
        var metrics = await TrialMetrics.Open(TrialId.Parse("t/0"), path, TimeProvider.System);
        Dictionary<int, Dictionary<string, double>> validations = new() { [10] = Sampled(10).Metrics };
        await metrics.AddLosses(
            1,
            [(10, new() { ["loss"] = 1 }), (20, new() { ["loss"] = 2 })],
            firstStep: 0,
            validations
        );
        await metrics.Add(1, Sampled(10));
        metrics.Close();

        Assert.Equal(
            [(10, LineKind.Losses), (10, LineKind.Checkpoint), (20, LineKind.Losses)],
            File.ReadLines(path)
                .Select(line => MetricsLine.Parse(Encoding.UTF8.GetBytes(line))!)
                .Select(line => (line.Step, line.Kind))
        );
    }

    [Fact]
    public async Task Each_checkpoint_gets_one_line_for_its_samples_and_one_for_its_evaluation()
    {
        using var folder = new TemporaryFolder();
        var path = Path.Combine(folder.Path, "metrics.jsonl");
        CheckpointEntry[][] activations =
        [
            [Saved(10), Sampled(10), Sampled(20)],
            [Sampled(10), Evaluated(10), Sampled(20), Sampled(30), Evaluated(10)],
        ];
        foreach (var reports in activations)
        {
            var metrics = await TrialMetrics.Open(TrialId.Parse("t/0"), path, TimeProvider.System);
            foreach (var checkpoint in reports)
            {
                await metrics.Add(1, checkpoint);
            }

            metrics.Close();
        }

        Assert.Equal(
            [(10, 2), (20, 2), (10, 3), (30, 2)],
            File.ReadLines(path)
                .Select(line => MetricsLine.Parse(Encoding.UTF8.GetBytes(line))!)
                .Select(line => (line.Step, line.Metrics.Count))
        );
    }

    [Fact]
    public void Metrics_of_an_older_checkpoint_reach_the_sweep_and_repetitions_change_nothing()
    {
        var order = new TrialOrder(1, "hash", new TrialSpec(), new Resources(), false, [Sampled(20), Saved(10)]);
        var state = TrialLifecycle.AddProposal(new TrialState { Order = order }, Sampled(30));
        state = TrialLifecycle.ApplyOrder(TrialLifecycle.AddProposal(state, Sampled(10)), order);
        Assert.Equal([10, 30], state.Proposals.Select(proposal => proposal.Step));
        Assert.All([Sampled(5), Sampled(10), Sampled(20), Sampled(30)], known =>
            Assert.Same(state, TrialLifecycle.AddProposal(state, known))
        );
    }

    [Fact]
    public void Rules_judge_a_checkpoint_only_when_it_has_its_metrics()
    {
        var trial = new TrialSpec { Checkpoint = new() { Every = 10 } };
        var spec = new SweepSpec { Goal = { new Metric { Name = "loss_g" } }, Trial = trial };
        Assert.Empty(Sweeps.Specs.Follow(spec, Saved(10)));
        Assert.Single(Sweeps.Specs.Follow(spec, Sampled(10)));
        Assert.Empty(new CollapseWatch().Add([Saved(10)], trial).Window);
        Assert.Single(new CollapseWatch().Add([Sampled(10)], trial).Window);
    }

    [Fact]
    public void A_checkpoint_awaits_only_an_evaluation_that_is_due()
    {
        var trial = new TrialSpec
        {
            Steps = 50,
            Checkpoint = new() { Every = 10 },
            Evaluation = new EvaluationSpec { Every = 20 },
        };
        CheckpointEntry[] entries =
        [
            Saved(10),
            Sampled(10),
            Sampled(20),
            Evaluated(20),
            Sampled(40) with
            {
                LeftOut = "no validation images",
            },
            Sampled(50),
        ];
        Assert.Equal([true, false, true, false, false, true], entries.Select(entry => entry.AwaitsMetrics(trial)));
    }

    private static CheckpointEntry Saved(int step) => Specs.Checkpoint(step, 1) with { HasMetrics = false };

    private static CheckpointEntry Sampled(int step) =>
        Specs.Checkpoint(step, 1) with
        {
            Metrics = new() { ["loss_g"] = 1, [MetricNames.Diversity] = 1 },
        };

    private static CheckpointEntry Evaluated(int step) =>
        Sampled(step) with
        {
            Metrics = new(Sampled(step).Metrics) { ["recall"] = 1 },
        };
}
