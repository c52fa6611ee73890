using DivCo.Api.V1;
using DivCo.Board.Pages;

namespace DivCo.Board.Tests;

/// <summary>Tests which trials a page shows as problems. No browser is needed.</summary>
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
}
