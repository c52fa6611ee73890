using DivCo.Images;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Sampling;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan;

public sealed class SharedSamplerTests
{
    [Theory]
    [Trait("speed", "slow")]
    [InlineData("classes")]
    [InlineData("pairs")]
    [InlineData("domains")]
    public void One_two_and_three_workers_give_the_same_metrics_and_the_same_picture(string kind)
    {
        var (config, data) = kind switch
        {
            "classes" => (TestTrials.Config(4), (Dataset)TestTrials.Modes),
            "pairs" => (PairedTrials.Config(2, 2), PairedTrials.Waves),
            _ => (UnpairedTrials.Config(2, 2), UnpairedTrials.Waves),
        };
        config = config with { Steps = 1, Optimizer = config.Optimizer with { EmaDecay = 0.9 } };
        var alone = Run(1);
        Assert.Contains("image_distance", alone.Metrics, StringComparison.Ordinal);
        Assert.Equal(alone, Run(2));
        Assert.Equal(alone, Run(3));

        (string Metrics, string Picture) Run(int workers)
        {
            using var folder = new TrainingFolder { Data = data };
            folder.Run(config, workers);
            var picture = File.ReadAllBytes(Assert.Single(Directory.GetFiles(folder.Samples)));
            return (string.Join(' ', folder.Written[0].Samples!.Metrics), Convert.ToBase64String(picture));
        }
    }

    [Fact]
    public void The_ranks_take_turns_and_each_gets_all_results_in_order()
    {
        using var folder = new TrainingFolder();
        var seen = Ranks.Run(3, communicator =>
        {
            using var replica = folder.Replica(TestTrials.Config(4));
            var run = folder.Rank(replica, communicator);
            var own = new BuiltInSampler(replica.EnsureState().Task, replica.EnsureState().Generating);
            var shared = new SharedSampler(own, run, new(run, results: null));
            var results = shared.Share(Enumerable.Range(0, 5), job => [CreateSample(job, communicator.Rank)]);
            return results.SelectMany(result => result.Tensors[0].Values).ToList();
        });
        Assert.All(seen, values => Assert.Equal([0, 0, 1, 1, 2, 2, 3, 0, 4, 1], values));
    }

    [Fact]
    public void A_record_keeps_a_NaN_and_is_refused_if_it_is_cut()
    {
        var record = SampleRecord.Encode([new([new("x", [1, 2], [float.NaN, 2])])])!;
        var decoded = SampleRecord.Decode(record).Single()["x"];
        Assert.Equal([1, 2], decoded.Shape);
        Assert.Equal([float.NaN, 2], decoded.Values);
        Assert.All(Enumerable.Range(0, record.Length), length =>
            Assert.Throws<InvalidDataException>(() => SampleRecord.Decode(record[..length]))
        );
    }

    private static SampleResult CreateSample(int job, int rank) => new([new("x", [2], [job, rank])]);
}
