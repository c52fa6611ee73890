using System.Diagnostics;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;

namespace DivCo.Training.Tests;

/// <summary>The time that training steps lose to checkpoints.</summary>
public sealed class CheckpointStallTests(ITestOutputHelper output)
{
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(1);

    [Fact]
    public void Steps_go_on_while_a_checkpoint_is_written()
    {
        using var folder = new TrainingFolder();
        using var later = new ManualResetEventSlim();
        var config = TestTrials.Config() with { Steps = 4, CheckpointEvery = 1 };
        using var replica = folder.Replica(config);
        var waited = Ranks.Run(1, communicator =>
            TrainingLoop
                .Run(
                    folder.Rank(replica, communicator) with
                    {
                        Report = report => Set(report.Step == 3),
                        CheckpointWritten = checkpoint =>
                            folder.Written.Add(
                                later.Wait(_timeout) ? checkpoint : throw new TimeoutException("steps are blocked")
                            ),
                    },
                    default
                )
                .CheckpointWait
        )[0];
        Assert.Equal([1, 2, 3, 4], folder.Written.Select(checkpoint => checkpoint.Manifest.Step));
        Assert.InRange(waited, TimeSpan.FromTicks(1), _timeout);

        void Set(bool now)
        {
            if (now)
            {
                later.Set();
            }
        }
    }

    [Fact]
    [Trait("speed", "slow")]
    public void A_checkpoint_and_its_picture_are_of_their_step_although_training_went_on()
    {
        const int Steps = 6;
        var config = TestTrials.Config(2) with { Steps = Steps, CheckpointEvery = 1 };
        using var folder = new TrainingFolder();
        folder.Run(config, 1);
        foreach (var step in Enumerable.Range(1, Steps))
        {
            using var ended = new TrainingFolder();
            ended.Run(config with { Steps = step, CheckpointEvery = Steps }, 2);
            var expected = ended.Written[^1];
            var actual = folder.Written[step - 1];
            Assert.Equal(
                (expected.Manifest.StateSha256, expected.Metrics["diversity"]),
                (actual.Manifest.StateSha256, actual.Metrics["diversity"])
            );
            var picture = $"step-{step:D6}.png";
            Assert.Equal(
                File.ReadAllBytes(Path.Combine(ended.Samples, picture)),
                File.ReadAllBytes(Path.Combine(folder.Samples, picture))
            );
        }
    }

    /// <summary>The report of the first checkpoint blocks the thread that computes pictures and metrics, until the weights of the third are saved.</summary>
    [Fact]
    public void Weights_are_saved_while_earlier_pictures_and_metrics_are_stuck()
    {
        using var folder = new TrainingFolder();
        using var replica = folder.Replica(TestTrials.Config() with { Steps = 3, CheckpointEvery = 1 });
        var pictures = new List<int>();
        Ranks.Run(1, communicator =>
            TrainingLoop.Run(folder.Rank(replica, communicator) with { CheckpointWritten = Block }, default)
        );
        Assert.Equal([1, 2, 3], pictures);

        void Block(WrittenCheckpoint written)
        {
            Assert.True(SpinWait.SpinUntil(() => folder.Checkpoints.ListNames().Count == 3, _timeout));
            pictures.Add(Directory.GetFiles(folder.Samples).Length);
        }
    }

    [Fact]
    public void The_next_run_completes_every_checkpoint_that_has_only_its_weights()
    {
        var config = TestTrials.Config(2) with
        {
            Steps = 6,
            Optimizer = TestTrials.Config().Optimizer with { EmaDecay = 0.9 },
        };
        using var folder = new TrainingFolder();
        folder.Run(config, 1);
        var expected = folder.Written.ToList();
        var pictures = Pictures();
        expected.ForEach(checkpoint => File.Delete(Path.Combine(checkpoint.Path, "samples.json")));
        Directory.Delete(folder.Samples, recursive: true);
        folder.Written.Clear();

        folder.Run(config, 2, resumeFrom: expected[^1].Name);
        Assert.Equal(expected.Select(Describe), folder.Written.Select(Describe));
        Assert.Equal(
            expected.Select(Describe),
            folder
                .Checkpoints.ListNames()
                .Select(name => folder.Checkpoints.FindIntact(name, TrainingFolder.TrialHash))
                .Select(Describe)
        );
        Assert.Equal(pictures, Pictures());

        // The values are those of the averaged weights in memory, computed here without any file.
        using var replica = folder.Replica(config, expected[0].Name);
        var judge = new Judge(new(replica.Dataset), heldOut: null, TestContext.Current.CancellationToken);
        var sampler = new BuiltInSampler(replica.EnsureState().Task, replica.EnsureState().Generating);
        var (png, diversity) = judge.PreparePicture(sampler, config.Seed)();
        Assert.Equal(diversity.Metrics["diversity"], folder.Written[0].Metrics["diversity"]);
        Assert.Equal(png, pictures[0]);

        List<byte[]> Pictures() => [.. Directory.GetFiles(folder.Samples).Order().Select(File.ReadAllBytes)];

        static string Describe(WrittenCheckpoint one) => $"{one.ManifestSha256} {string.Join(' ', one.Metrics)}";
    }

    [Fact]
    public void A_damaged_checkpoint_without_metrics_is_named_and_not_reported()
    {
        using var folder = new TrainingFolder();
        folder.Run(TestTrials.Config(), 1);
        var damaged = folder.Written[0];
        var last = folder.Written[1];
        File.Delete(Path.Combine(damaged.Path, "samples.json"));
        File.WriteAllText(Path.Combine(damaged.Path, "weights.safetensors"), "torn");
        folder.Written.Clear();

        using var replica = folder.Replica(TestTrials.Config(), last.Name);
        var faults = new List<CheckpointException>();
        Ranks.Run(1, communicator =>
            TrainingLoop.Run(folder.Rank(replica, communicator) with { CheckpointUnreadable = faults.Add }, default)
        );
        Assert.Equal(CheckpointFault.Damaged, Assert.Single(faults).Fault);
        Assert.Equal(last.Name, Assert.Single(folder.Written).Name);
    }

    /// <summary>Prints measurements for a trial that one CPU thread trains in seconds. Run this test alone.</summary>
    [Fact(Explicit = true)]
    public void Measures_how_long_a_checkpoint_every_ten_steps_blocks_them()
    {
        var tests = TestTrials.Config();
        var config = tests with
        {
            BatchSize = 32,
            Negatives = 4,
            Steps = 60,
            CheckpointEvery = 10,
            Model = tests.Model with { Width = 16, LatentDim = 100, FeatureDim = 128 },
        };
        using var folder = new TrainingFolder();
        folder.Run(config with { Steps = 1 }, 1);
        foreach (var repetition in Enumerable.Range(1, 3))
        {
            using var measured = new TrainingFolder();
            using var replica = measured.Replica(config);
            var start = Stopwatch.GetTimestamp();
            var outcome = Ranks.Run(1, communicator => TrainingLoop.Run(measured.Rank(replica, communicator), default))[
                0
            ];
            var total = Stopwatch.GetElapsedTime(start);
            output.WriteLine(
                $"{repetition}: waited {outcome.CheckpointWait.TotalMilliseconds:0} ms of {total.TotalMilliseconds:0} ms, {outcome.CheckpointWait / total:P2}"
            );
        }
    }
}
