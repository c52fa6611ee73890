using DivCo.Losses;
using DivCo.Tasks.Gan;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan;

public sealed class ModeSeekingTests
{
    private static readonly ModeSeekingTerm _term = new();

    /// <summary>The expected values come from PyTorch 1.13 in float64.</summary>
    [Fact]
    public void The_loss_and_its_gradient_have_the_values_of_the_released_code()
    {
        using var scope = NewDisposeScope();
        var first = Images(0);
        var second = Images(0.4).requires_grad_();
        var loss = ModeSeeking.Compute(first, second, Latents(Math.Sin), Latents(Math.Cos));
        Assert.Equal(5.334151763683, loss.item<double>(), 1e-9);
        Assert.Equal(3.232658665347, Norm(autograd.grad([loss], [second])[0]), 1e-9);
    }

    [Fact]
    public void Shards_give_the_ratio_of_the_whole_batch_and_not_the_mean_of_their_own()
    {
        using var scope = NewDisposeScope();
        var first = Images(0);
        var second = Images(0.4).requires_grad_();
        var z1 = Latents(Math.Sin);
        var z2 = Latents(Math.Cos);
        Tensor[] shards =
        [
            .. Enumerable.Range(0, 2).Select(i => Sums(Row(first, i), Row(second, i), Row(z1, i), Row(z2, i))),
        ];
        var sum = stack([.. shards.Select(shard => shard.detach())]).sum(dim: 0).requires_grad_();
        var loss = _term.Loss(NamedSum.ComputeMeans(_term.SumNames, sum));
        Assert.Equal(5.334151763683, loss.item<double>(), 1e-9);
        var ofSum = autograd.grad([loss], [sum])[0];
        var parts = shards.Select(shard => autograd.grad([shard], [second], [ofSum])[0]).ToArray();
        Assert.Equal(3.232658665347, Norm(stack(parts).sum(dim: 0)), 1e-9);

        static Tensor Row(Tensor rows, int i) => rows.narrow(0, i, 1);
    }

    private static Tensor Sums(Tensor first, Tensor second, Tensor latents, Tensor otherLatents)
    {
        var samples = new ShardSamples(
            code => code == 0 ? (first, latents) : (second, otherLatents),
            () => throw new InvalidOperationException()
        );
        return NamedSum.Pack(_term.SumNames, _term.Sums(samples))!;
    }

    private static double Norm(Tensor tensor) =>
        Math.Sqrt(tensor.contiguous().data<double>().ToArray().Sum(x => x * x));

    private static Tensor Images(double shift) =>
        tensor(
                [
                    .. from b in Range(2)
                    from c in Range(3)
                    from h in Range(4)
                    from w in Range(4)
                    select Math.Sin((0.3 * b) + (0.5 * c) + (0.2 * h) + (0.1 * w) + shift),
                ],
                [2, 3, 4, 4]
            )
            .clone();

    private static Tensor Latents(Func<double, double> f) =>
        tensor([.. from i in Range(2) from j in Range(8) select f((0.9 * i) + (1.1 * j))], [2, 8]).clone();

    private static IEnumerable<int> Range(int count) => Enumerable.Range(0, count);
}
