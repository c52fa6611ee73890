using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Evaluation;

namespace DivCo.Training.Tests.Loop;

[Trait("speed", "slow")]
public sealed class ShardedEvaluationTests : IClassFixture<ShardedEvaluationTests.FeatureNets>
{
    private static readonly Modes _test = Modes.Create(32, 1, Split.Test);
    private static readonly TrainingConfig _config = TestTrials.Config(dataShards: 2) with { Steps = 6 };

    private readonly TemporaryFolder _nets;
    private readonly TrialEvaluation _evaluation;

    public ShardedEvaluationTests(FeatureNets nets)
    {
        _nets = nets.Folder;
        _evaluation = new TrialEvaluation(Every: 4, new EvaluationSettings { Samples = 100 }, _test, _nets);
    }

    [Fact]
    public void Any_number_of_workers_gives_the_figures_of_the_checkpoint_alone_and_the_weights_of_a_trial_without_them()
    {
        using var plain = new TrainingFolder();
        plain.Run(_config, 1);
        using var evaluator = new BuiltInEvaluator(
            _evaluation.Settings,
            TestTrials.Modes,
            _test,
            _nets,
            ComputeDevice.Cpu,
            new BatchRunner(1, TestContext.Current.CancellationToken)
        );
        foreach (var workers in (int[])[1, 2, 3])
        {
            using var folder = new TrainingFolder();
            Run(folder, workers);
            Assert.Equal(plain.StateHash, folder.StateHash);
            Assert.Equal([2, 4, 6], folder.Written.Select(checkpoint => checkpoint.Manifest.Step));
            Assert.DoesNotContain(folder.Written[0].Metrics.Keys, MetricNames.Evaluated.Contains);
            foreach (var checkpoint in folder.Written.Skip(1))
            {
                using var model = new TrainedModel(
                    _config,
                    _test,
                    folder.Checkpoints.Load(checkpoint.Path, TrainingFolder.TrialHash),
                    checkpoint.Path,
                    ComputeDevice.Cpu
                );
                var alone = evaluator.Evaluate(model).Metrics;
                Assert.Equal(alone, new SortedDictionary<string, double>(Figures(checkpoint), StringComparer.Ordinal));
            }
        }
    }

    [Fact]
    public void A_quorum_that_breaks_on_the_way_leaves_the_figures_to_the_next_one()
    {
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(_config);
        using var abort = new CancellationTokenSource();
        using var hasEnded = new ManualResetEventSlim();
        Ranks.Run(
            ["test/cpu0"],
            1,
            _ => abort.Token,
            communicator =>
                Record.Exception(() =>
                    TrainingLoop.Run(
                        folder.Rank(replica, communicator, _evaluation) with
                        {
                            StopRequested = StopInStepFive,
                            CheckpointWritten = HoldBackStepFour,
                        },
                        abort.Token
                    )
                )
        );
        hasEnded.Set();
        var saved = folder
            .Checkpoints.ListNames()
            .Select(name => folder.Checkpoints.FindIntact(name, TrainingFolder.TrialHash))
            .ToList();
        Assert.Equal([2, 4], saved.Select(checkpoint => checkpoint.Manifest.Step));
        Assert.Empty(Figures(saved[1]));

        // The same replica continues with the next set of workers.
        Run(folder, replica, epoch: 2);
        Assert.Equal([2, 4, 6], folder.Written.Select(checkpoint => checkpoint.Manifest.Step));
        Assert.Equal([false, true, true], folder.Written.Select(checkpoint => Figures(checkpoint).Count > 0));

        // The metrics of the evaluation come after this report, on the same thread.
        void HoldBackStepFour(WrittenCheckpoint checkpoint)
        {
            if (checkpoint.Manifest.Step == 4)
            {
                hasEnded.Wait(TestContext.Current.CancellationToken);
            }
        }

        bool StopInStepFive()
        {
            if (replica.Step == 4)
            {
                abort.Cancel();
            }

            return false;
        }
    }

    [Fact]
    public void A_last_checkpoint_that_was_missing_has_the_same_figures()
    {
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(_config);
        Run(folder, replica, epoch: 1);
        var first = folder.Written[^1];
        Run(folder, replica, epoch: 2);
        Assert.Equal("step-000006-e2", folder.Written[^1].Name);
        Assert.Equal(Figures(first), Figures(folder.Written[^1]));
        Assert.NotEmpty(Figures(first));
    }

    [Fact]
    public void Figures_are_not_kept_with_the_losses_after_a_resume()
    {
        using var folder = new TrainingFolder();
        Run(folder, 1);
        using var replica = folder.Replica(_config with { Steps = 8 }, folder.Written[1].Path);
        Assert.DoesNotContain(replica.ReadHistory().Losses.Keys, MetricNames.Evaluated.Contains);
        Assert.Contains("loss_g", replica.ReadHistory().Losses.Keys);
    }

    [Fact]
    public void A_checkpoint_is_saved_before_it_is_judged()
    {
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(_config);
        var told = new List<(int Step, bool IsJudged)>();
        Ranks.Run(1, communicator =>
            TrainingLoop.Run(
                folder.Rank(replica, communicator, _evaluation) with
                {
                    CheckpointWritten = written => told.Add((written.Manifest.Step, written.Evaluation is not null)),
                },
                TestContext.Current.CancellationToken
            )
        );
        Assert.Equal([(2, false), (4, false), (4, true), (6, false), (6, true)], told);
    }

    /// <summary>This happens if a process is killed after saving a checkpoint, or if the checkpoints come from a trial without an evaluation.</summary>
    [Fact]
    public void Checkpoints_that_were_saved_and_not_judged_are_judged_by_the_next_run()
    {
        using var undisturbed = new TrainingFolder();
        Run(undisturbed, 1);
        using var folder = new TrainingFolder();
        folder.Run(_config, 1);
        using var replica = folder.Replica(_config, folder.Written[^1].Path);
        Run(folder, replica, epoch: 2);
        Assert.Equal(undisturbed.Written.Select(Figures), folder.Written.Select(Figures));
        Assert.Equal(folder.Written.Select(written => written.Name), folder.Checkpoints.ListNames());

        // A checkpoint that has metrics isn't evaluated again.
        var figures = Path.Combine(folder.Written[^1].Path, "evaluation.json");
        File.SetLastWriteTimeUtc(figures, DateTime.UnixEpoch);
        Run(folder, replica, epoch: 3);
        Assert.Equal(DateTime.UnixEpoch, File.GetLastWriteTimeUtc(figures));
    }

    [Fact]
    public void Workers_that_wait_for_the_evaluation_of_an_earlier_checkpoint_show_progress()
    {
        using var folder = new TrainingFolder();
        folder.Run(_config with { Steps = 4 }, 1);
        var last = folder.Written[^1].Path;
        var waiting = new ComputeCounter();
        var hasEvaluated = false;
        Ranks.Run(
            2,
            communicator =>
            {
                using var replica = folder.Replica(_config, last);
                if (communicator.Rank == 1)
                {
                    waiting.Attach();
                }

                var run = folder.Rank(replica, communicator, _evaluation) with
                {
                    CheckpointWritten = HoldBackEvaluation,
                    StopRequested = CheckStep,
                };
                return TrainingLoop.Run(run, TestContext.Current.CancellationToken);
            },
            epoch: 2
        );
        Assert.True(hasEvaluated);

        void HoldBackEvaluation(WrittenCheckpoint checkpoint)
        {
            if (checkpoint is { Manifest.Step: 4, Evaluation: not null })
            {
                var before = waiting.Count;
                Assert.True(SpinWait.SpinUntil(() => waiting.Count >= before + 2, TimeSpan.FromMinutes(1)));
                hasEvaluated = true;
            }
        }

        bool CheckStep()
        {
            Assert.True(hasEvaluated, "a step has begun before the evaluation has ended");
            return false;
        }
    }

    [Fact]
    public void With_four_test_images_only_the_figures_that_need_more_are_missing()
    {
        using var folder = new TrainingFolder();
        Ranks.Run(1, communicator =>
        {
            using var replica = folder.Replica(_config);
            return TrainingLoop.Run(
                folder.Rank(replica, communicator, _evaluation with { Test = new FewImages(_test, 4) }),
                TestContext.Current.CancellationToken
            );
        });
        Assert.Equal([2, 4, 6], folder.Written.Select(checkpoint => checkpoint.Manifest.Step));
        var figures = folder.Written[2].Evaluation!;
        Assert.Equal(
            new Dictionary<string, string>
            {
                [MetricNames.Density] = "needs 6 validation images, found 4",
                [MetricNames.Coverage] = "needs 6 validation images, found 4",
            },
            figures.LeftOut
        );
        Assert.Contains(MetricNames.Frechet, figures.Metrics.Keys);
        Assert.Contains(MetricNames.Precision, figures.Metrics.Keys);
    }

    /// <summary>Folder with the real images' features and bins. The first test computes them, and the others reuse them.</summary>
    public sealed class FeatureNets : IDisposable
    {
        internal TemporaryFolder Folder { get; } = new();

        public void Dispose() => Folder.Dispose();
    }

    private static Dictionary<string, double> Figures(WrittenCheckpoint checkpoint) =>
        checkpoint.Metrics.Where(metric => MetricNames.Evaluated.Contains(metric.Key)).ToDictionary();

    private void Run(TrainingFolder folder, int workers) => Ranks.Run(workers, communicator =>
        {
            using var replica = folder.Replica(_config);
            return TrainingLoop.Run(
                folder.Rank(replica, communicator, _evaluation),
                TestContext.Current.CancellationToken
            );
        });

    private void Run(TrainingFolder folder, BuiltInReplica replica, uint epoch) =>
        Ranks.Run(
            ["test/cpu0"],
            epoch,
            _ => TestContext.Current.CancellationToken,
            communicator =>
                TrainingLoop.Run(folder.Rank(replica, communicator, _evaluation), TestContext.Current.CancellationToken)
        );

    /// <summary>The first images of a data set.</summary>
    private sealed class FewImages(LabelledImages images, int count)
        : LabelledImages(images.Name, images.Channels, images.ImageSize, $"{count} of {images.Sha256}")
    {
        public override int Count => count;

        public override IReadOnlyList<string> ClassNames => images.ClassNames;

        public override int Label(int index) => images.Label(index);

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            images.CopyImage(index, chw);
    }
}
