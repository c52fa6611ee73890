using DivCo.Losses;
using DivCo.Sweeps.Settings;
using DivCo.TestNetworks;
using static TorchSharp.torch;
using static TorchSharp.torch.nn.functional;

namespace DivCo.Bench;

/// <summary>
/// The loop that a user would write for the networks of DivCo.TestNetworks, with TorchSharp and DivCo.Losses. It has the losses of PlainLoopTests.
/// Its batch is ready, and it computes no needless gradients.
/// </summary>
internal sealed class PlainLoop : IDisposable
{
    private const int Classes = 10;

    private readonly TrainingConfig _config;
    private readonly nn.Module<Tensor, Tensor, Tensor> _generator;
    private readonly nn.Module<Tensor, Tensor, (Tensor Logits, Tensor Features)> _discriminator;
    private readonly optim.Optimizer _generatorAdam;
    private readonly optim.Optimizer _discriminatorAdam;
    private readonly Contrastive _contrastive;
    private readonly Tensor _reals;
    private readonly Tensor _conditions;

    public PlainLoop(TrainingConfig config, int width)
    {
        var model = config.Model;
        var isPaired = config.Paired is not null;
        _config = config;
        _generator = isPaired
            ? new Skips(model.LatentDim, model.InputChannels, model.Channels, width)
            : new Painter(model.LatentDim, Classes, model.Channels, width);
        _discriminator = isPaired
            ? new Patches(model.InputChannels, model.Channels, width)
            : new Judge(Classes, model.Channels, model.ImageSize.Height, width);
        _generatorAdam = optim.Adam(_generator.parameters(), lr: 2e-4, beta1: 0.5);
        _discriminatorAdam = optim.Adam(_discriminator.parameters(), lr: 2e-4, beta1: 0.5);
        _contrastive = new(negatives: config.Negatives);
        _reals = rand([config.BatchSize, .. model.ImageSize.Shape(model.Channels)]);
        _conditions = isPaired ? rand_like(_reals) : randint(Classes, [config.BatchSize]);
    }

    public void Train()
    {
        using var scope = NewDisposeScope();
        var latents = _contrastive.Augment(randn(_config.BatchSize, _config.Model.LatentDim));

        // The DCGAN has batch norm, so each batch needs its own call.
        var calls = _config.Paired is null ? _config.Negatives + 2 : 1;
        var conditions = cat([.. Enumerable.Repeat(_conditions, (_config.Negatives + 2) / calls)]);
        var images = Array.ConvertAll(latents.chunk(calls), batch => _generator.call(batch, conditions));
        var fakes = images[0].narrow(0, 0, _config.BatchSize);

        SetDiscriminatorTrained(true);
        var realLoss = softplus(-_discriminator.call(_reals, _conditions).Logits).mean();
        var fakeLoss = softplus(_discriminator.call(fakes.detach(), _conditions).Logits).mean();
        Update(_discriminatorAdam, realLoss + fakeLoss);

        SetDiscriminatorTrained(false);
        var judged = Array.ConvertAll(images, batch => _discriminator.call(batch, conditions));
        var features = cat(Array.ConvertAll(judged, batch => batch.Features));
        var loss =
            softplus(-judged[0].Logits.narrow(0, 0, _config.BatchSize)).mean() + _contrastive.Compare(features).mean();
        Update(_generatorAdam, _config.Paired is { } pairs ? loss + (pairs.LambdaL1 * l1_loss(fakes, _reals)) : loss);
    }

    public void Dispose()
    {
        _generatorAdam.Dispose();
        _discriminatorAdam.Dispose();
        _generator.Dispose();
        _discriminator.Dispose();
        _reals.Dispose();
        _conditions.Dispose();
    }

    private static void Update(optim.Optimizer optimizer, Tensor loss)
    {
        optimizer.zero_grad();
        loss.backward();
        optimizer.step();
    }

    private void SetDiscriminatorTrained(bool isTrained)
    {
        foreach (var parameter in _discriminator.parameters())
        {
            parameter.requires_grad = isTrained;
        }
    }
}
