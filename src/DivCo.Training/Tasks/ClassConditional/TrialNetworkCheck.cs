using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>Checks that a trial's networks from PyTorch fit the trial, before any training. The trial repeats these checks when it starts.</summary>
public static class TrialNetworkCheck
{
    /// <summary>Opens the exported networks of a trial, and compares their inputs and outputs with the trial's settings and data set.</summary>
    /// <returns>Warnings about problems that may keep the networks from learning. Each starts with the name of the field.</returns>
    /// <exception cref="TrainingConfigException">A network or the data doesn't fit the trial. The message has a line for each error.</exception>
    /// <exception cref="DatasetException">The data set can't be opened on this machine.</exception>
    public static IReadOnlyList<string> Run(TrainingConfig config, string? dataRoot)
    {
        var (model, condition) = (config.Model, DatasetCatalog.ConditionShape(config, dataRoot));
        var hasOneRow = config.BatchSize == config.DataShards;
        TorchRuntime.Initialise();
        using var terms = new DiversityTerms(config);
        var hasOneLatent = terms.SecondCode == SecondCode.None && (terms.Contrast is null || config.ContrastEvery > 1);
        var errors = new List<string>();
        if (model.Generator is { } generator)
        {
            Check(() =>
            {
                _ = new ExportedGenerator(generator, model, condition, ComputeDevice.Cpu);
                if (hasOneRow && hasOneLatent)
                {
                    TryOneRow("generator", generator);
                }
            });
        }

        if (model.Encoder is { } encoder)
        {
            Check(() => _ = new ExportedEncoder(encoder, model, ComputeDevice.Cpu));
        }

        string? sigmoid = null;
        if (model.Discriminator is { } discriminator)
        {
            Check(() =>
            {
                sigmoid = new ExportedDiscriminator(discriminator, model, condition, ComputeDevice.Cpu).LastSigmoid;
                if (hasOneRow)
                {
                    TryOneRow("discriminator", discriminator);
                }
            });
        }

        if (errors.Count > 0)
        {
            throw new TrainingConfigException(string.Join('\n', errors));
        }

        if (sigmoid is null || config.Adversarial == AdversarialForm.Lsgan)
        {
            return [];
        }

        var loss = config.Adversarial == AdversarialForm.Bce ? "bce" : "hinge";
        return
        [
            $"trial.model.discriminator: {Path.GetFileName(model.Discriminator)} ends in a sigmoid, {sigmoid}; remove the sigmoid and export the network again. With adversarial: {loss}, the loss needs the logits before the sigmoid; otherwise loss_d never falls below 1.0",
        ];

        void Check(Action check)
        {
            try
            {
                check();
            }
            catch (TrainingConfigException e)
            {
                errors.Add(e.Message);
            }
        }
    }

    private static void TryOneRow(string name, string file)
    {
        try
        {
            NetworkCheck.RunOneRow(file);
        }
        catch (ExportedNetworkException e)
        {
            throw new TrainingConfigException(
                $"trial.model.{name}: {Path.GetFileName(file)} cannot be trained: {e.Message}.",
                e
            );
        }
    }
}
