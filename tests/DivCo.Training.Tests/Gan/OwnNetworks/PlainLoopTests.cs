using DivCo.Losses;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using DivCo.TestNetworks;
using static TorchSharp.torch;
using static TorchSharp.torch.nn.functional;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Compares a step with the one that a user would write with TorchSharp and DivCo.Losses.</summary>
[Collection(nameof(OwnTrials))]
public sealed class PlainLoopTests
{
    private const string Settings = """
        "shards": {"data": 1}, "adversarial": "bce", "encoder_head": "none", "contrast_every": 1, "extra_code": false,
        "lambda_contra": 0.7, "tau": 0.5, "radius": 0.3
        """;

    [Theory]
    [InlineData("Painter", "Judge", StepScheme.WholeBatches, 4)]
    [InlineData("Painter", "Judge", StepScheme.Joined, 1)]
    [InlineData("Skips", "Patches", StepScheme.WholeBatches, 1)]
    public void Both_updates_have_its_gradients(
        string generatorClass,
        string discriminatorClass,
        StepScheme scheme,
        int calls
    )
    {
        var config = OwnTrials.Config(generatorClass, discriminatorClass, Settings) with { Scheme = scheme };
        using var scope = NewDisposeScope();
        using var task = new AlternatingTask(config, OwnTrials.DataOf(config), ComputeDevice.Cpu);
        task.DrawWeights(config.Seed);
        task.Begin(step: 0);
        var actual = task.Updates.Select(update => ExactGradient.OfShards(task, update)).ToList();

        // 1. New modules with the task's weights, and its inputs.
        var classes = TestTrials.Modes.Conditions;
        var isPaired = config.Paired is not null;
        nn.Module<Tensor, Tensor, Tensor> generator = isPaired ? new Skips(4, 1, 1) : new Painter(4, classes, 1);
        nn.Module<Tensor, Tensor, (Tensor Logits, Tensor Features)> discriminator = isPaired
            ? new Patches(1, 1)
            : new Judge(classes, 1, 32);
        var parameters = OwnTrials.TakeWeights(task, generator, discriminator);
        var inputs = OwnTrials.GetInputs(task);
        var (reals, y) = (inputs.Reals, isPaired ? inputs.Conditions : inputs.Conditions.argmax(1));

        // 2. The step.
        var all = cat([y, y, y, y]).chunk(calls);
        var images = cat([.. inputs.Latents.chunk(calls).Zip(all, generator.call)]);
        var fakes = images.narrow(0, 0, config.BatchSize);
        var lossD =
            softplus(-discriminator.call(reals, y).Logits).mean()
            + softplus(discriminator.call(fakes.detach(), y).Logits).mean();
        var judged = images.chunk(calls).Zip(all, discriminator.call).ToList();
        var features = cat(judged.ConvertAll(one => one.Features));
        var lossG =
            softplus(-judged[0].Logits.narrow(0, 0, config.BatchSize)).mean()
            + (0.7 * new Contrastive(tau: 0.5, radius: 0.3, negatives: 2).Compare(features).mean())
            + ((config.Paired?.LambdaL1 ?? 0) * l1_loss(fakes, reals));

        foreach (var (update, loss, gradient) in task.Updates.Zip([lossD, lossG], actual))
        {
            var distance = ExactGradient.Distance(ExactGradient.OfWhole(loss, update.Trained, parameters), gradient);
            Assert.InRange(distance, 0, 1e-5);
        }
    }
}
