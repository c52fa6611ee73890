using DivCo.Training.Python;

namespace DivCo.Training.Tests.Python;

public sealed class RouteChoiceTests
{
    [Theory]
    [InlineData(true, false, "here", true, false)]
    [InlineData(false, true, "here", false, false)]
    [InlineData(true, false, "there", false, true)]
    [InlineData(true, true, "there", true, false)]
    public void The_direct_route_needs_all_ranks_and_between_machines_all_operators(
        bool wants,
        bool isAllowed,
        string machine,
        bool isDirect,
        bool hasRemark
    )
    {
        var first = new RouteOffer(WantsDirect: true, MayLeaveMachine: true, "here");
        var choice = RouteChoice.Choose([first, new(wants, isAllowed, machine)]);
        Assert.Equal(isDirect, choice.IsDirect);
        Assert.Equal(machine == "here", choice.IsLocal);
        Assert.Equal(hasRemark, choice.Remark is not null);
    }

    [Fact]
    public void Only_a_long_and_large_loss_names_the_switch()
    {
        Assert.Null(RouteChoice.Advise(TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(6)));
        Assert.Null(RouteChoice.Advise(TimeSpan.FromSeconds(100), TimeSpan.FromSeconds(1000)));
        Assert.Mentions(RouteChoice.Advise(TimeSpan.FromSeconds(30), TimeSpan.FromSeconds(100))!, "route: direct");
    }
}
