using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The pure functions that fit a trial's steps and batch size to its step's own data. <see cref="EpochFields"/> has the formulas.</summary>
internal static class PythonStepLoader
{
    /// <summary>Returns a trial's fields below <c>loader</c>. Null if it needs none.</summary>
    /// <exception cref="TrainingConfigException">The trial has epochs, but its data have no length.</exception>
    public static LoaderSpec? Describe(TrialSpec trial, RowsDefinition? rows)
    {
        if (rows is null || (rows.Loader is null && !trial.HasEpochs))
        {
            return null;
        }

        var described = new LoaderSpec();
        if (rows.Loader is { } loader)
        {
            described.BatchSize = loader.BatchSize;
        }

        if (!trial.HasEpochs)
        {
            return described;
        }

        var lacking = rows.IsStream ? "loader" : "sampler";
        described.Examples = (rows.HasSampler ? rows.Loader?.EpochRows : rows.Count)
            ?? throw new TrainingConfigException(
                $"trial.{EpochFields.Path}: needs len(loader), but the {lacking} has no length, or is in no DataLoader; give it both, or use steps."
            );
        if (rows.Loader is { DropsLast: true })
        {
            described.DropLast = true;
        }

        if (rows.Loader is { IsDistributed: true })
        {
            described.Distributed = true;
        }

        return described;
    }

    /// <summary>Gives a trial whose data no check has seen yet the steps and the batch size that follow from them. Any other stays as it is.</summary>
    /// <exception cref="TrainingConfigException">The trial's epochs don't have the steps that its sweep has computed.</exception>
    public static TrainingConfig Complete(TrainingConfig config, RowsDefinition? rows)
    {
        if (Describe(config.Spec, rows) is not { } loader)
        {
            return config;
        }

        var trial = config.Spec.Clone();
        trial.Loader = loader;
        if (loader.HasBatchSize)
        {
            trial.ClearBatchSize();
        }

        if (trial.HasEpochs)
        {
            trial.ClearSteps();
        }

        trial = TrialDefaults.Complete(trial);
        var isChecked = trial.HasEpochs ? config.Spec.Loader is { HasExamples: true } : config.Spec.Loader is not null;
        if (!isChecked)
        {
            var steps = trial.HasEpochs ? trial.Steps : config.Steps;
            return config with { Spec = trial, Steps = steps, BatchSize = trial.BatchSize };
        }

        return trial.Steps == config.Spec.Steps
            ? config
            : throw new TrainingConfigException(
                $"trial.{EpochFields.Path}: {trial.Epochs} epochs of this trial's data have {trial.Steps} steps, but the sweep has planned {config.Spec.Steps}. "
                    + "Either the data have changed, or a searched argument changes the length of an epoch. "
                    + "Give that argument to the DataLoader as its batch size, without changing it, or use steps."
            );
    }
}
