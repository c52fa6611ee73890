using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Gan;
using DivCo.Training.Hardware;
using DivCo.Training.Settings;
using DivCo.Training.Tests.Data.Folders;
using DivCo.Training.Tests.Evaluation;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests;

/// <summary>Trials on vectors of attributes, and trials that draw all classes equally often.</summary>
public sealed class AttributeTrainingTests : IDisposable
{
    private static readonly TrainingConfig _config = TestTrials.Config(2, 2) with { Steps = 2, Negatives = 2 };

    private readonly ImageTree _tree = new();
    private readonly LabelledImages _images;

    public AttributeTrainingTests() => _images = LabelTableTests.OpenAttributes(_tree);

    public void Dispose() => _tree.Dispose();

    [Fact]
    public void The_state_is_the_same_for_any_number_of_workers()
    {
        var balanced = _config with { Dataset = _config.Dataset with { Balance = true } };
        var plain = Train(_config, 1);
        var even = Train(balanced, 1);
        Assert.Equal((plain, even), (Train(_config, 2), Train(balanced, 3)));
        Assert.NotEqual(plain, even);
    }

    [Fact]
    public void Networks_get_the_vector_of_each_image()
    {
        var condition = new float[4];
        var image = new float[_images.ImageLength];
        var seen = Enumerable
            .Range(0, _images.Count)
            .CountBy(index =>
            {
                _images.CopySample(index, Augmentation.None, condition, image);
                return string.Join(' ', condition);
            })
            .ToDictionary();
        Assert.Equal((7, 10, 5, 1), (seen.Count, seen["0 1 1 0.5"], seen["1 0 1 0.5"], seen["1 0 1 0.3125"]));
        Assert.Equal("dark,round,age=0.5", _images.NameOf(0));
    }

    [Fact]
    public void Rare_classes_are_drawn_as_often_as_common_ones()
    {
        int[][] classes =
        [
            [.. Enumerable.Range(0, 190)],
            [.. Enumerable.Range(190, 10)],
        ];
        var sampler = new ShardedSampler(seed: 1, count: 200, batchSize: 20) { Classes = classes };
        var drawn = Enumerable.Range(0, 500).SelectMany(step => sampler.Batch(step).ToArray()).ToList();
        Assert.InRange(drawn.Count(image => image >= 190), 4800, 5200); // four standard deviations
        Assert.Equal(200, drawn.Distinct().Count());
    }

    [Fact]
    [Trait("speed", "long")]
    public void Checkpoints_are_evaluated_with_the_vectors_of_the_test_images()
    {
        using var folder = new TrainingFolder { Data = _images };
        folder.Run(_config, workers: 1);
        var checkpoint = folder.Written[^1];
        Assert.Equal(_images.Vectors, checkpoint.Manifest.LabelVectors);
        Assert.InRange(checkpoint.Metrics["image_distance"], 0.1, 10);

        var test = LabelTableTests.OpenAttributes(_tree, Split.Test);
        var snapshot = folder.Checkpoints.Load(checkpoint.Path, TrainingFolder.TrialHash);
        using var model = new TrainedModel(_config, test, snapshot, checkpoint.Path, ComputeDevice.Cpu);
        using var nets = new TemporaryFolder();
        var settings = new EvaluationSettings { Samples = 100 };
        var runner = new BatchRunner(1, TestContext.Current.CancellationToken);
        using var evaluator = new BuiltInEvaluator(settings, _images, test, nets, ComputeDevice.Cpu, runner);
        var generated = evaluator.Evaluate(model).Metrics;
        var real = evaluator.EvaluateReal(model).Metrics;
        Assert.InRange(real["frechet_distance"], 0, generated["frechet_distance"]);
    }

    private string Train(TrainingConfig config, int workers)
    {
        using var folder = new TrainingFolder { Data = _images };
        folder.Run(config, workers);
        return folder.StateHash;
    }
}
