using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Computes a shard's part of a step twice: with the objects of the user's modules that have trained, and with new ones, as a worker has after a
/// restart. Hidden state or unseeded chance makes the results differ. It changes none of the task's tensors, but begins another step.
/// </summary>
internal sealed class StepAudit(AlternatingTask task)
{
    /// <summary>Returns the last step before a given one that has the contrastive term and all of the user's own terms.</summary>
    public int FindFullStep(int end)
    {
        var periods = task.Config.Spec.Losses.Keys.Select(name => LossSettings.Parse(task.Config.Spec, name).Every);
        int[] all = [task.Config.ContrastEvery, .. periods];
        var step = end - 1;
        while (Array.Exists(all, period => step % period != 0))
        {
            step -= all.Max(period => step % period);
        }

        return step;
    }

    /// <exception cref="TrainingConfigException">The results differ, or a module has thrown.</exception>
    public void Run(int step)
    {
        var modules = task.Networks.Modules.ToList();
        var expected = Compute(step, shard: 0);
        List<IDisposable> replacements = [];
        try
        {
            replacements.AddRange(modules.Select(module => module.UseNewObject()));
            if (!expected.SequenceEqual(Compute(step, shard: 0)))
            {
                throw new TrainingConfigException(
                    $"trial.model: new objects of {CountText.List(modules.ConvertAll(module => module.Class.Name))} get other results in step {step + 1}, "
                        + "with the same weights, inputs and seed, so nobody could reproduce the training; "
                        + "keep state in persistent buffers that you change in place, and draw with TorchSharp, not with System.Random."
                );
            }
        }
        finally
        {
            task.Begin(step);
            replacements.ForEach(replacement => replacement.Dispose());
        }
    }

    /// <summary>Runs the forward and backward passes of all updates, and returns the sum of each result and each gradient.</summary>
    /// <exception cref="TrainingConfigException">A module has thrown.</exception>
    public double[] Compute(int step, int shard)
    {
        task.Begin(step);
        return
        [
            .. task
                .Updates.Where(update => update.Includes(task.Grid, shard))
                .SelectMany(update => Compute(update, shard)),
        ];
    }

    private double[] Compute(GanUpdate update, int shard)
    {
        using var scope = NewDisposeScope();
        var output = new ShardForwards(task, update, recompute: false).Compute(shard);
        Tensor[] results = [.. new[] { output.Statistics, output.Rows }.OfType<Tensor>()];
        var buffers = output.NormStatistics.Select(statistics => statistics.Buffer);
        var sums = results
            .Concat(buffers)
            .Concat(Differentiate(update, results))
            .Select(one => one.detach().sum(float64));
        return ComputeDevice.Read<double>(stack([.. sums]));
    }

    private List<Tensor> Differentiate(GanUpdate update, Tensor[] results)
    {
        var modules = task.Networks.Modules.ToList();
        var trained = modules.Find(module => module.Parameters == update.Trained[0].Layout);
        var leaves = task.Networks.ListLeaves(update.Trained[0]);
        var total = stack([.. results.Select(result => result.sum(float64))]).sum();
        using var arithmetic = task.Device.Backward();
        return (trained ?? modules[^1]).Differentiate(total, update.LossName, leaves);
    }
}
