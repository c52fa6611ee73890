using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;

namespace DivCo.Training.Tasks.ClassConditional;

/// <summary>Checks that a trial's networks from PyTorch fit the trial, before any training. The trial repeats these checks when it starts.</summary>
public static class TrialNetworkCheck
{
    /// <summary>
    /// Opens the exported networks of a trial, and compares their inputs and outputs with the trial's settings and data set. Then runs each on a
    /// device, with the trial's precision and R1 penalty.
    /// </summary>
    /// <returns>Warnings about problems that may keep the networks from learning. Each starts with the name of the field.</returns>
    /// <exception cref="TrainingConfigException">A network or the data doesn't fit the trial. The message has a line for each error.</exception>
    /// <exception cref="DatasetException">The data set can't be opened on this machine.</exception>
    /// <exception cref="System.Runtime.InteropServices.ExternalException">The device has failed, or is out of memory.</exception>
    public static IReadOnlyList<string> Run(TrainingConfig config, string? dataRoot, ComputeDevice? device = null)
    {
        var (model, (condition, hasAttributes)) = (config.Model, DatasetCatalog.DescribeCondition(config, dataRoot));
        var (hasOneRow, hasR1) = (config.BatchSize == config.DataShards, config.R1 > 0);
        var place = (device ?? ComputeDevice.Cpu).WithPrecision(config.Precision);
        using var terms = new DiversityTerms(config);
        var hasOneLatent = terms.SecondCode == SecondCode.None && (terms.Contrast is null || config.ContrastEvery > 1);
        var errors = new List<string>();
        Check(
            "generator",
            model.Generator,
            file => new ExportedGenerator(file, model, condition, place).Network,
            hasOneRow && hasOneLatent
        );
        Check("encoder", model.Encoder, file => new ExportedEncoder(file, model, place).Network, getsOneRow: false);
        var sigmoid = Check(
            "discriminator",
            model.Discriminator,
            file => new ExportedDiscriminator(file, model, condition, place, hasR1).Network,
            hasOneRow
        )?.LastSigmoid;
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

        ExportedNetwork? Check(string name, string? file, Func<string, ExportedNetwork> open, bool getsOneRow)
        {
            if (file is null)
            {
                return null;
            }

            try
            {
                var network = open(file);
                if (hasAttributes)
                {
                    network.RequireVectors(name);
                }

                if (getsOneRow)
                {
                    NetworkCheck.RunOneRow(file);
                }

                NetworkCheck.RunLikeTraining(network, place, withR1: hasR1 && name == "discriminator");
                return network;
            }
            catch (TrainingConfigException e)
            {
                errors.Add(e.Message);
            }
            catch (ExportedNetworkException e)
            {
                errors.Add($"trial.model.{name}: {Path.GetFileName(file)} cannot be trained: {e.Message}.");
            }

            return null;
        }
    }
}
