using DivCo.Training.Checkpoints;
using DivCo.Training.Steps;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Golden;

/// <summary>Compares a training step with the results of the code that DivCo's authors published. <c>Published/README.md</c> describes the files.</summary>
public sealed class PublishedStepTests
{
    private const double LossLimit = 1e-5;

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

        var ours = RunStep(trial, golden);

        Assert.Equal(Names(golden, "gradient"), Names(ours, "gradient"));
        Assert.All(Names(golden, "loss"), loss =>
            Assert.Equal(golden[loss][0], ours[loss][0], LossLimit * Math.Max(1, Math.Abs(golden[loss][0])))
        );

        // Compare whole networks. Before a norm layer, the true gradient of a bias is 0, so its relative error means nothing.
        Assert.All(Names(golden, "gradient").GroupBy(tensor => string.Join('.', tensor.Split('.')[..2])), network =>
        {
            double[] Join(Dictionary<string, float[]> tensors) =>
                [.. network.SelectMany(tensor => tensors[tensor]).Select(value => (double)value)];

            var error = ExactGradient.Distance(Join(golden), Join(ours));
            TestContext.Current.TestOutputHelper!.WriteLine($"{network.Key}: {error:e1}");
            Assert.InRange(error, 0, gradientLimit);
        });
    }

    private static string[] Names(Dictionary<string, float[]> tensors, string prefix) =>
        [.. tensors.Keys.Where(name => name.StartsWith(prefix, StringComparison.Ordinal)).Order()];

    /// <summary>Runs all updates of step 0 on the golden weights, without committing any. Returns the results under their names in the golden file.</summary>
    private static Dictionary<string, float[]> RunStep(GoldenTrial trial, Dictionary<string, float[]> golden) =>
        Ranks.Run(1, communicator =>
        {
            using var task = TaskCatalog.Create(trial.Config, trial.Data, ComputeDevice.Cpu);
            foreach (var tensors in task.State)
            {
                foreach (var (tensor, offset) in tensors.Layout.Tensors.Zip(tensors.Layout.Offsets))
                {
                    tensors.Write(offset, golden[$"weights.{tensor.Name}"]);
                }
            }

            task.Begin(0);
            var results = new Dictionary<string, float[]>();
            foreach (var (number, update) in task.Updates.Index())
            {
                var sum = new UpdateRunner(task, communicator, ActivationMemory.AllShards).Run(update, number);
                foreach (var (metric, value) in sum.Losses.Read())
                {
                    results[$"loss{number}.{metric}"] = [(float)value];
                }

                var gradient = ComputeDevice.Read<float>(sum.Gradient).AsSpan();
                foreach (var layout in update.Trained.Select(tensors => tensors.Layout))
                {
                    foreach (var (tensor, offset) in layout.Tensors.Zip(layout.Offsets))
                    {
                        results[$"gradient{number}.{tensor.Name}"] = gradient.Slice(offset, tensor.Length).ToArray();
                    }

                    gradient = gradient[layout.Length..];
                }
            }

            return results;
        })[0];
}
