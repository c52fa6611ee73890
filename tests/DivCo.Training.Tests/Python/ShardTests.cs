using DivCo.Children;
using DivCo.Engine.Training;
using DivCo.Loops;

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

    [Fact]
    public void A_collective_never_meets_that_of_the_next_step()
    {
        var (step, calls) = CollectiveAgreement.SelectEarliest([(8, _sum), (7, _sum with { Place = "step.py:9" })]);
        Assert.Equal(7, step);
        Assert.Mentions(CollectiveAgreement.FindMismatch(calls)!, "0", "returned", "1", "step.py:9");

        var end = _sum with { Kind = CollectiveKind.StepEnd, Name = "the end of a step" };
        Assert.Mentions(CollectiveAgreement.FindMismatch([_sum, end])!, "step.py:3", "1", "returned");
    }

    [Fact]
    public void A_span_follows_its_child_within_its_limits_and_passes_on_a_wish_to_end()
    {
        List<int> reached = [];
        using var span = new StepSpan(first: 10, end: 20, shards: 1)
        {
            WantsEnd = () => reached.Count == 3,
            Reached = reached.Add,
        };
        var flag = new byte[1];
        foreach (var written in new[] { 0, 14, 99 })
        {
            RandomAccess.Read(span.Handle, flag, fileOffset: 0);
            Assert.Equal(0, flag[0]);
            RandomAccess.Write(span.Handle, BitConverter.GetBytes(written), fileOffset: 4);
            span.Poll();
        }

        RandomAccess.Read(span.Handle, flag, fileOffset: 0);
        Assert.Equal(1, flag[0]);
        Assert.Equal([10, 14, 19], reached);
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
