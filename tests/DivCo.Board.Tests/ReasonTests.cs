using DivCo.Board.Pages;
using DivCo.Protocol.V1;

namespace DivCo.Board.Tests;

/// <summary>Tests which trials a page shows as problems, and how many points a chart gets. No browser is needed.</summary>
public sealed class ReasonTests
{
    [Fact]
    public void The_cluster_decides_what_a_problem_is_and_not_the_words_of_the_reason()
    {
        const string Full = "waiting for the device pool, which cannot write: No space left on device";
        Assert.True(DisplayText.HasProblem(new Trial { Waiting = Full, HasProblem = true }));
        Assert.False(DisplayText.HasProblem(new Trial { Waiting = "its turn comes after asha/3" }));
        Assert.True(DisplayText.HasProblem(new Trial { State = State.Failed }));
    }

    [Theory]
    [InlineData(1, 500)]
    [InlineData(500, 500)]
    [InlineData(501, 500)]
    [InlineData(999, 500)]
    [InlineData(1000, 500)]
    [InlineData(1001, 500)]
    [InlineData(7, 2)]
    public void A_chart_gets_the_first_and_the_last_point_and_no_more_than_its_limit(int count, int most)
    {
        var points = CompressedJson.Downsample([.. Enumerable.Range(0, count)], most);
        Assert.InRange(points.Count, Math.Min(count, (most + 1) / 2), most);
        Assert.Equal((0, count - 1), (points[0], points[^1]));
    }
}
