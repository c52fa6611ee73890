using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Rules;

namespace DivCo.Training.Tests.OnNullGpu;

/// <summary>Trains the recipes of the Python package, with the networks of tests/python/test_recipes.py.</summary>
[Trait("speed", "long")]
public sealed class RecipeGpuTests : NullGpuTest
{
    [Theory]
    [InlineData("classes")]
    [InlineData("pairs")]
    [InlineData("cycle")]
    [InlineData("stylegan2")]
    [InlineData("r3gan")]
    [InlineData("super_resolution")]
    [InlineData("tokenizer")]
    public async Task Two_GPUs_with_graphs_give_the_results_of_one_without(string recipe)
    {
        Python.Require("torch", "safetensors");
        using var folder = new TemporaryFolder();
        Python.Run(folder, $"import test_recipes; test_recipes.save(test_recipes.create_{recipe})");
        var config = CreateConfig(folder);
        var data = DatasetCatalog.Open(config, Split.Train, dataRoot: null);
        foreach (var precision in new[] { Precision.Float32, Precision.Bf16 })
        {
            var trial = new GpuTrial(config with { Precision = precision }, data);
            var expected = await (trial with { UsesGraphs = _ => false }).Train(Gpu, 1);
            var actual = await trial.Train(Gpu, 2);
            Assert.Equal(new string?[2], actual.Tested);
            Assert.Equal(expected.Results, actual.Results);
        }
    }

    private static TrainingConfig CreateConfig(string folder)
    {
        var trial = new TrialSpec
        {
            Task = "tensors",
            Step = Path.Combine(folder, "recipe.step"),
            Dataset = new() { Name = "image-folder", Path = Path.Combine(folder, "rows.pack") },
            BatchSize = 8,
            Shards = new() { Data = 2 },
            Steps = 4,
        };
        var sweep = SweepDefaults.Apply(new SweepSpec { Trial = trial });
        return TrainingConfig.Parse(SweepDefaults.Resolve(sweep, []), path => path);
    }
}
