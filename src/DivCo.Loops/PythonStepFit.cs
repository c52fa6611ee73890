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

    /// <summary>Checks that all shards have the networks of this one, which is shard 0.</summary>
    /// <inheritdoc cref="Check" path="/exception"/>
    public void CheckShards(IEnumerable<PythonStepDefinition> shards)
    {
        foreach (var (shard, other) in shards.Index())
        {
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
        if (!hasLoader || step.Rows is { Count: <= 0 } or { EpochSteps: <= 0 })
        {
            yield return "its description has impossible numbers";
        }
    }
}
