using DivCo.Engine.Training;
using DivCo.Loops;
using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Python;

public sealed class RouteChoiceTests
{
    [Theory]
    [InlineData(true, RouteReach.Machine, "here", true, false)]
    [InlineData(false, RouteReach.Network, "here", false, false)]
    [InlineData(true, RouteReach.Off, "here", false, true)]
    [InlineData(true, RouteReach.Off, "there", false, true)]
    [InlineData(true, RouteReach.Machine, "there", false, true)]
    [InlineData(true, RouteReach.Network, "there", true, false)]
    public void The_direct_route_needs_all_ranks_and_all_operators(
        bool wants,
        RouteReach reach,
        string machine,
        bool isDirect,
        bool hasWarning
    )
    {
        var first = new RouteOffer(WantsDirect: true, RouteReach.Network, "here");
        var choice = RouteChoice.Choose([first, new(wants, reach, machine)]);
        Assert.Equal(isDirect, choice.IsDirect);
        Assert.Equal(machine == "here", choice.IsLocal);
        Assert.Equal(hasWarning, choice.Warning is not null);
    }

    [Fact]
    public void Only_GPUs_want_the_direct_route_by_default()
    {
        Assert.True(SweepSpecRules.WantsDirectRoute(new(), isOnGpus: true));
        Assert.False(SweepSpecRules.WantsDirectRoute(new(), isOnGpus: false));
        Assert.False(SweepSpecRules.WantsDirectRoute(new() { Route = "grpc" }, isOnGpus: true));
        Assert.True(SweepSpecRules.WantsDirectRoute(new() { Route = "direct" }, isOnGpus: false));
    }
}
