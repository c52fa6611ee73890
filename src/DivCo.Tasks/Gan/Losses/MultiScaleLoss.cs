using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Sums a loss over the logits of images. If an image has maps of logits on several scales, the loss is averaged within each map, and the averages
/// are added.
/// </summary>
internal static class MultiScaleLoss
{
    /// <summary>Sums a loss over images. The loss of all scales is computed at once, which launches fewer kernels on a GPU.</summary>
    /// <param name="maps">Logits for each scale: maps [rows, ...], or single logits [rows].</param>
    /// <param name="loss">Returns the loss of each logit. The logits are float64.</param>
    /// <returns>The sum over the images, a float64 scalar. The caller divides it by the number of images in the whole batch.</returns>
    public static Tensor Sum(IReadOnlyList<Tensor> maps, Func<Tensor, Tensor> loss)
    {
        if (maps is [var only])
        {
            return Sum(only, loss);
        }

        var values = loss(cat([.. maps.Select(map => map.flatten())]).to(float64));
        var sums = values.split([.. maps.Select(map => map.NumberOfElements)]).Select(part => part.sum());
        return (stack([.. sums]) / Layers.Numbers(values, [.. maps.Select(Patches)])).sum();
    }

    /// <inheritdoc cref="Sum(IReadOnlyList{Tensor}, Func{Tensor, Tensor})"/>
    /// <param name="map">The logits of the only scale.</param>
    public static Tensor Sum(Tensor map, Func<Tensor, Tensor> loss) => AverageOverMap(loss(map.to(float64)).sum(), map);

    /// <summary>Divides a loss that was summed over maps of logits by the number of logits for one image.</summary>
    public static Tensor AverageOverMap(Tensor sum, Tensor map) =>
        map.Shape.Length == 1 ? sum : sum / Layers.Number(sum, Patches(map));

    private static double Patches(Tensor map) => map.NumberOfElements / map.Shape[0];
}
