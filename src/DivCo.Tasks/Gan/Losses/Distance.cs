using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>Sums of the absolute differences (L1) between two tensors, such as generated images and their targets.</summary>
internal static class Distance
{
    /// <summary>
    /// Returns the sum of absolute differences over all elements, in float64. The caller adds the sums of all shards and divides by the number of
    /// elements.
    /// </summary>
    public static Tensor Sum(Tensor actual, Tensor expected) => (actual.to(float64) - expected.to(float64)).abs().sum();

    /// <summary>Returns the sum of absolute differences under a name, with the number of elements.</summary>
    public static NamedSum Sum(string name, Tensor actual, Tensor expected) =>
        new(name, Sum(actual, expected), actual.NumberOfElements);
}
