using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Adversarial losses as functions of a discriminator's logits, one value for each logit. <see cref="MultiScaleLoss"/> sums them in float64.
/// </summary>
internal sealed class AdversarialLoss(AdversarialForm form)
{
    /// <summary>Returns the discriminator's loss on real samples: bce log(1 + exp(-x)), hinge max(0, 1 - x), least squares (x - 1)^2.</summary>
    public Tensor Real(Tensor logits) =>
        form switch
        {
            AdversarialForm.Bce => NegativeLogSigmoid(logits),
            AdversarialForm.Hinge => BelowMargin(logits),
            AdversarialForm.Lsgan => Square(logits - 1),
        };

    /// <summary>Returns the discriminator's loss on generated samples: bce log(1 + exp(x)), hinge max(0, 1 + x), least squares x^2.</summary>
    public Tensor Fake(Tensor logits) =>
        form switch
        {
            AdversarialForm.Bce => NegativeLogSigmoid(-logits),
            AdversarialForm.Hinge => BelowMargin(-logits),
            AdversarialForm.Lsgan => Square(logits),
        };

    /// <summary>Returns the generator's loss: bce log(1 + exp(-x)), which doesn't saturate; hinge -x; least squares (x - 1)^2.</summary>
    public Tensor Generator(Tensor logits) =>
        form switch
        {
            AdversarialForm.Bce => NegativeLogSigmoid(logits),
            AdversarialForm.Hinge => -logits,
            AdversarialForm.Lsgan => Square(logits - 1),
        };

    /// <summary>
    /// Returns a loss that is lowest if the discriminator can't decide: the average of its losses for the answers "real" and "generated". With bce,
    /// this is the cross entropy to the target 1/2. The result is already summed over the images, like that of <see cref="MultiScaleLoss"/>.
    /// </summary>
    public Tensor Confusion(Tensor map)
    {
        // Convert the logits separately for each answer, so that the two gradients are rounded before they are added. Another order would change the
        // weights.
        var real = Real(map.to(float64)).sum();
        var fake = Fake(map.to(float64)).sum();
        return MultiScaleLoss.AverageOverMap((real + fake) * 0.5, map);
    }

    // Libtorch computes log_sigmoid as min(0, x) - log(1 + exp(-|x|)), which is finite for every x.
    private static Tensor NegativeLogSigmoid(Tensor logits) => -logits.log_sigmoid();

    private static Tensor BelowMargin(Tensor logits) => (1 - logits).relu();

    private static Tensor Square(Tensor differences) => differences * differences;
}
