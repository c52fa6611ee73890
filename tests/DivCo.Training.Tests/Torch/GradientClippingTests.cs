using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Torch;

public sealed class GradientClippingTests
{
    [Theory]
    [InlineData(null, 1)]
    [InlineData(6.0, 1)]
    [InlineData(2.5, 0.5)]
    public void A_gradient_longer_than_the_limit_is_scaled_down_to_it_in_place(double? limit, double factor)
    {
        float[] gradient = [3, 0, -4];
        var parts = new[] { TensorMemory.Float32([3, 0], 2), TensorMemory.Float32([-4], 1) };
        GradientClipping.Apply([.. parts.Select(part => (part, part.dot(part)))], limit);
        Assert.All(gradient.Zip(parts.SelectMany(part => ComputeDevice.Read<float>(part))), pair =>
            Assert.Equal(pair.First * factor, pair.Second, 1e-6)
        );
    }
}
