using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>A penalty on the gradient of each image's logits with respect to the image.</summary>
internal static class GradientPenalty
{
    /// <summary>
    /// Returns the R1 penalty (Mescheder et al., ICML 2018): the squared norm of the gradient at real images. A steep gradient would push generated
    /// images past the real ones.
    /// </summary>
    /// <param name="images">They must require gradients.</param>
    /// <returns>The float64 sum over the images, with an autograd graph. The caller divides it by the number of images in the whole batch.</returns>
    public static Tensor Sum(Tensor logits, Tensor images)
    {
        var sum = logits.sum();
        LibTorch.OnThisThread(() => autograd.backward(sum, retain_graph: true, create_graph: true, inputs: [images]));
        var slope = images.grad!.to(float64);
        images.grad = null; // Breaks a reference cycle: the gradient's graph refers to the images.
        return (slope * slope).sum();
    }
}
