using DivCo.Losses;
using DivCo.Tasks.Gan;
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
    [InlineData("Painter", "Judge")]
    [InlineData("Skips", "Patches")]
    public void Both_updates_have_its_gradients(string generatorClass, string discriminatorClass)
    {
        var config = OwnTrials.Config(generatorClass, discriminatorClass, Settings);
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
        var parameters = TakeWeights(task, generator, "generator")
            .Concat(TakeWeights(task, discriminator, "discriminator"))
            .ToDictionary();
        var inputs = task.Cache<ShardTensors>(shard: 0, name: 0, () => throw new InvalidOperationException());
        var (reals, y) = (inputs.Reals, isPaired ? inputs.Conditions : inputs.Conditions.argmax(1));

        // 2. The step.
        var all = cat([y, y, y, y]);
        var images = generator.call(inputs.Latents, all);
        var fakes = images.narrow(0, 0, config.BatchSize);
        var lossD =
            softplus(-discriminator.call(reals, y).Logits).mean()
            + softplus(discriminator.call(fakes.detach(), y).Logits).mean();
        var (logits, features) = discriminator.call(images, all);
        var lossG =
            softplus(-logits.narrow(0, 0, config.BatchSize)).mean()
            + (0.7 * new Contrastive(tau: 0.5, radius: 0.3, negatives: 2).Compare(features).mean())
            + ((config.Paired?.LambdaL1 ?? 0) * l1_loss(fakes, reals));

        foreach (var (update, loss, gradient) in task.Updates.Zip([lossD, lossG], actual))
        {
            var distance = ExactGradient.Distance(ExactGradient.OfWhole(loss, update.Trained, parameters), gradient);
            Assert.InRange(distance, 0, 1e-5);
        }
    }

    private static Dictionary<string, Tensor> TakeWeights(GanTask task, nn.Module module, string network)
    {
        var state = task.State.SelectMany(tensors => tensors.Constants).ToDictionary();
        using var _ = no_grad();
        return module
            .named_parameters()
            .ToDictionary(
                one => $"{network}.{one.name}",
                one =>
                {
                    one.parameter.copy_(state[$"{network}.{one.name}"]);
                    return (Tensor)one.parameter;
                }
            );
    }
}
