using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials;

public sealed class CarriedRemarkTests
{
    [Fact]
    public void A_trial_keeps_only_the_most_complete_remark_on_unsaved_state()
    {
        var first = new TrialState().ReplaceCarriedRemark("carries a").AddRemark("uses gRPC");
        var second = first.ReplaceCarriedRemark("carries a, b");
        Assert.Equal("carries a, b; uses gRPC", second.Remark);
        Assert.Same(second, second.ReplaceCarriedRemark("carries b"));
    }
}
