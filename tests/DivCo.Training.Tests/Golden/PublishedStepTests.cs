using DivCo.Training.Checkpoints;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Golden;

/// <summary>Compares a training step with the results of the code that DivCo's authors published. <c>Published/README.md</c> describes the files.</summary>
public sealed class PublishedStepTests
{
    [Theory]
    [InlineData("classes-norm-none", 1e-5)]
    [InlineData("classes-norm-batch", 2e-5)]
    [InlineData("pairs", 2e-4)]
    [InlineData("domains", 1e-2)]
    public void Losses_and_gradients_are_those_of_the_authors_code(string name, double gradientLimit)
    {
        var trial = GoldenTrial.Read($"Published/{name}.yaml");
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
}
