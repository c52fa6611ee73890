using DivCo.Engine.Checkpoints;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Golden;

/// <summary>
/// Compares a step of each file in <c>examples/paper</c> with the results of the code that DivCo's authors published.
/// <c>Published/README.md</c> describes the files.
/// </summary>
public sealed class PublishedStepTests
{
    [Theory]
    [InlineData("cifar-10", "classes-norm-none", 1e-5)]
    [InlineData("cifar-10", "classes-norm-batch", 2e-5)]
    [InlineData("facades", "pairs", 2e-4)]
    [InlineData("yosemite", "domains", 1e-2)]
    public void Losses_and_gradients_are_those_of_the_authors_code(string paper, string name, double gradientLimit)
    {
        var trial = GoldenTrial.Read($"Published/{name}.yaml", paper);
        using var file = File.OpenRead(GoldenTrial.PathOf($"Published/{name}.safetensors"));
        var golden = Safetensors.Read(file, file.Length).ToDictionary(each => each.Name, each => each.Values.ToArray());

        using var task = TaskCatalog.Create(trial.Config, trial.Data, ComputeDevice.Cpu);
        foreach (var tensors in task.State)
        {
            foreach (var (tensor, offset) in tensors.Layout.Tensors.Zip(tensors.Layout.Offsets))
            {
                tensors.Write(offset, golden[$"weights.{tensor.Name}"]);
            }
        }

        // No update is committed, so all of them start from the golden weights.
        StepResults.AssertEqual(golden, StepResults.Compute(task), gradientLimit);
    }

    /// <summary>The gradients of a step show none of these settings. The weight decay of CIFAR-10 is half of theirs, as our loss is.</summary>
    [Theory]
    [InlineData("cifar-10", "none", 0, 32, 32, 2e-4, 5e-5)]
    [InlineData("facades", "latent_regression", 0.5, 286, 256, 2e-4, 0)]
    [InlineData("yosemite", "latent_regression", 10, 256, 216, 1e-4, 1e-4)]
    public void The_baseline_the_sizes_and_the_optimizer_are_the_published_ones(
        string paper,
        string baseline,
        double weight,
        int loaded,
        int cropped,
        double rate,
        double decay
    )
    {
        var config = TrainingConfig.Parse(GoldenTrial.ReadPaper(paper, baseline));
        Assert.Equal(weight > 0 ? [new ObjectiveTerm(baseline, weight)] : [], config.Terms);
        Assert.Equal(baseline == "none", config.ExtraCode);
        Assert.Equal(
            (loaded, cropped),
            ((config.Dataset.LoadSize ?? config.Model.ImageSize).Width, config.Model.ImageSize.Width)
        );
        var adam = config.Optimizer;
        Assert.Equal((rate, 0.5, 0.999, decay), (adam.LearningRate, adam.Beta1, adam.Beta2, adam.WeightDecay));
    }
}
