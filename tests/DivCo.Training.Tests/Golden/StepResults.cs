using DivCo.Engine.Training;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Golden;

/// <summary>The losses and gradients of a step's updates, with names like <c>loss0.loss_d</c> and <c>gradient1.generator.first.weight</c>.</summary>
internal static class StepResults
{
    private const double LossLimit = 1e-5;

    /// <summary>Runs all updates of step 0 on one worker.</summary>
    /// <param name="commit">Gets the result of each update before the next one runs.</param>
    public static Dictionary<string, float[]> Compute(GanTask task, Action<UpdateSum>? commit = null) =>
        Ranks.Run(1, communicator =>
        {
            task.Begin(0);
            using var runner = new UpdateRunner(task, communicator, ActivationMemory.AllShards);
            var results = new Dictionary<string, float[]>();
            foreach (var (number, update) in task.Updates.Index())
            {
                var sum = runner.Run(update, number);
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

                commit?.Invoke(sum);
            }

            return results;
        })[0];

    /// <summary>Compares all expected losses, and all gradients.</summary>
    /// <param name="gradientLimit">The largest error of a network's gradient, relative to its norm.</param>
    public static void AssertEqual(
        Dictionary<string, float[]> expected,
        Dictionary<string, float[]> ours,
        double gradientLimit
    )
    {
        Assert.Equal(Names(expected, "gradient"), Names(ours, "gradient"));
        Assert.All(Names(expected, "loss"), loss =>
        {
            TestContext.Current.TestOutputHelper!.WriteLine($"{loss}: {ours[loss][0]}, expected {expected[loss][0]}");
            Assert.Equal(expected[loss][0], ours[loss][0], LossLimit * Math.Max(1, Math.Abs(expected[loss][0])));
        });

        // Compare whole networks. Before a norm layer, the true gradient of a bias is 0, so its relative error means nothing.
        Assert.All(Names(expected, "gradient").GroupBy(tensor => string.Join('.', tensor.Split('.')[..2])), network =>
        {
            double[] Join(Dictionary<string, float[]> tensors) =>
                [.. network.SelectMany(tensor => tensors[tensor]).Select(value => (double)value)];

            var error = ExactGradient.Distance(Join(expected), Join(ours));
            TestContext.Current.TestOutputHelper!.WriteLine($"{network.Key}: {error:e1}");
            Assert.InRange(error, 0, gradientLimit);
        });
    }

    private static string[] Names(Dictionary<string, float[]> tensors, string prefix) =>
        [.. tensors.Keys.Where(name => name.StartsWith(prefix, StringComparison.Ordinal)).Order()];
}
