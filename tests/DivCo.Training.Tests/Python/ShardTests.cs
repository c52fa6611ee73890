using DivCo.Training.Children;
using DivCo.Training.Loop;
using DivCo.Training.Python;

namespace DivCo.Training.Tests.Python;

public sealed class ShardTests
{
    private static readonly CollectiveCall _sum = new(CollectiveKind.Sum, "all_reduce", Bytes: 8, "step.py:3");

    [Fact]
    public void Shards_may_call_one_collective_from_different_lines() =>
        Assert.Null(CollectiveAgreement.FindMismatch([_sum, _sum with { Place = "step.py:9" }]));

    [Fact]
    public void A_mismatch_names_both_shards_and_both_lines()
    {
        var other = _sum with { Name = "barrier", Place = "step.py:9" };
        Assert.Mentions(CollectiveAgreement.FindMismatch([_sum, _sum, other])!, "0", "step.py:3", "2", "step.py:9");
        Assert.Mentions(CollectiveAgreement.FindMismatch([null, _sum])!, "0", "returned", "1", "step.py:3");
        Assert.Mentions(CollectiveAgreement.FindMismatch([_sum, null])!, "parameter step", "model.module");
    }

    [Theory]
    [InlineData(true, 12)]
    [InlineData(false, -1)]
    [InlineData(false, ShardWindows.Bytes)]
    [InlineData(false, int.MaxValue)]
    public void Lengths_that_do_not_fit_are_impossible(bool isSum, int bytes)
    {
        var call = _sum with { Kind = isSum ? CollectiveKind.Sum : CollectiveKind.Gather };
        Assert.True(CollectiveAgreement.IsPossible([call, call]));
        Assert.False(CollectiveAgreement.IsPossible([call, call with { Bytes = bytes }]));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_halt_only_waits_while_it_is_held(bool isHeld)
    {
        using var request = new CancellationTokenSource();
        using var gate = new HaltGate(TimeProvider.System, request.Token);
        if (isHeld)
        {
            gate.Hold();
        }

        request.Cancel();
        Assert.Equal(!isHeld, gate.Abort.IsCancellationRequested);
        gate.Release();
        Assert.True(gate.Abort.IsCancellationRequested);
    }
}
