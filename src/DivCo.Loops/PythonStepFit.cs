using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The checks of a step, as its children describe it.</summary>
internal sealed class PythonStepFit(PythonStepDefinition step)
{
    /// <summary>Checks the step's names and numbers.</summary>
    /// <exception cref="TrainingConfigException">Something is wrong. The message has a line for each error.</exception>
    public void Check()
    {
        if (FindErrors().Select(error => $"trial.{PythonStepFields.Path}: {error}.").ToList() is [_, ..] lines)
        {
            throw new TrainingConfigException(string.Join('\n', lines));
        }
    }

    /// <summary>Checks that all shards have the data and the networks of this one, which is shard 0.</summary>
    /// <inheritdoc cref="Check" path="/exception"/>
    public void CheckShards(IEnumerable<PythonStepDefinition> shards, bool isExact)
    {
        foreach (var (shard, other) in shards.Index())
        {
            if (step.Rows is { IsStream: true } && other.Rows?.Drawn != step.Rows.Drawn)
            {
                throw new TrainingConfigException(
                    $"trial.module: the stream of shard {shard} has other examples than that of shard 0, but each worker must be able to read those of all shards. "
                        + "Give each the whole stream, and let its __iter__ split it by torch.distributed.get_rank(), or by its attributes rank and world_size. "
                        + "Create it with one seed in all shards, as in WebDataset(urls, seed=0)."
                );
            }

            if (other.Rows?.Count == step.Rows?.Count && other.Rows?.Drawn != step.Rows?.Drawn)
            {
                throw new TrainingConfigException(
                    $"trial.module: a sampler draws other examples in shard {shard} than in shard 0, but each worker must know the examples of all shards. "
                        + "Use DistributedSampler, or do as it does: keep the attributes rank and num_replicas, and only use rank in __iter__."
                );
            }

            if (isExact ? other.Rows != step.Rows : other.Rows?.Count != step.Rows?.Count)
            {
                throw new TrainingConfigException(
                    $"trial.module: shard {shard} has other examples than shard 0. Give all shards the whole Dataset, and let a DistributedSampler split it."
                );
            }

            if (!other.Networks.SequenceEqual(step.Networks))
            {
                throw new TrainingConfigException(
                    $"trial.module: shard {shard} trains other networks than shard 0; create the same optimizers in all shards."
                );
            }
        }
    }

    private IEnumerable<string> FindErrors()
    {
        foreach (var name in step.Networks.Prepend(step.Body).Where(name => !PythonStepFields.IsName(name)))
        {
            yield return $"'{Violation.Shorten(name)}' can't name a function or a network; use 1 to {PythonStepFields.MaxNameLength} characters";
        }

        var hasLoader = step.Rows?.Loader is null or { BatchSize: > 0, EpochRows: null or > 0 };
        var hasLoaders = step.DataloaderWorkers is >= 0 and <= ChildHost.MostDataloaderWorkers;
        if (!hasLoader || !hasLoaders || step.Rows is { Count: <= 0 })
        {
            yield return "its description has impossible numbers";
        }
    }
}
