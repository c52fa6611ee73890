using DivCo.Losses;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan;

public sealed class EnergyTests
{
    [Fact]
    public void Pixels_are_compared_by_their_mean_absolute_difference()
    {
        using var scope = NewDisposeScope();

        // The first row misses its target by 2 and by 2.5, and its samples differ by 3.5. The second row hits it.
        var loss = Energy.ComparePixels(Rows([1, 3, 5, 5]), Rows([-4, 1, 5, 5]), Rows([0, 0, 5, 5]));
        Assert.Equal([0.5, 0], loss.data<double>().ToArray());

        static Tensor Rows(double[] values) => tensor(values, [2, 1, 2]).clone();
    }

    [Fact]
    public void Each_position_of_the_features_counts_equally_whatever_its_length()
    {
        using var scope = NewDisposeScope();

        // At the first position, all three point the same way. At the second, the samples point right and up, and the target left.
        var loss = Energy.CompareFeatures(Maps([9, 2, 0, 0]), Maps([1, 0, 0, 7]), Maps([5, -3, 0, 0]));
        Assert.Equal((2 + Math.Sqrt(2) - Math.Sqrt(2)) / Math.Sqrt(2) / 2, loss.item<double>(), 1e-12);

        static Tensor Maps(double[] values) => tensor(values, [1, 2, 1, 2]).clone();
    }

    [Fact]
    public void Equal_samples_have_finite_gradients()
    {
        using var scope = NewDisposeScope();
        var maps = ones(2, 3, 2, 2).requires_grad_();
        var loss = Energy.CompareFeatures(maps, maps, maps.detach()).sum();
        Assert.True(autograd.grad([loss], [maps])[0].isfinite().all().item<bool>());
    }

    [Fact]
    public void Targets_of_another_shape_are_refused()
    {
        using var scope = NewDisposeScope();
        var images = ones(2, 3, 2, 2);
        var error = Assert.Throws<ArgumentException>(() => Energy.ComparePixels(images, images, ones(2, 1, 2, 2)));
        Assert.Mentions(error.Message, "[2, 3, 2, 2]", "[2, 1, 2, 2]", "targets");
    }
}
