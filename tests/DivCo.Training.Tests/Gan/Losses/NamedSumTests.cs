using DivCo.Tasks.Gan;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan;

public sealed class NamedSumTests
{
    private static readonly string[] _names = ["real", "fake"];

    [Fact]
    public void Sums_meet_by_name_in_any_order_and_a_shard_may_lack_some()
    {
        using var scope = NewDisposeScope();
        var first = NamedSum.Pack(_names, [new("fake", tensor(1.0), 1), new("real", tensor(6.0), 2)])!;
        var second = NamedSum.Pack(_names, [new("fake", tensor(7.0), 3)])!;
        var means = NamedSum.ComputeMeans(_names, first + second);
        Assert.Equal(3, means["real"].item<double>());
        Assert.Equal(2, means["fake"].item<double>());
    }

    [Fact]
    public void An_undeclared_sum_is_refused()
    {
        using var sum = tensor(1.0);
        var error = Assert.Throws<ArgumentException>(() => NamedSum.Pack(_names, [new("penalty", sum, 1)]));
        Assert.Mentions(error.Message, "real", "fake", "penalty");
    }
}
