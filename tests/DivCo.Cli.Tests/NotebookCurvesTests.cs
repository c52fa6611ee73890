using DivCo.Cli.Commands;

namespace DivCo.Cli.Tests;

/// <summary>The points that a notebook gets of a curve.</summary>
public sealed class NotebookCurvesTests
{
    [Fact]
    public void A_short_curve_keeps_its_finite_values_in_the_order_of_their_steps()
    {
        var points = NotebookCurves.SelectPoints([(20, 1.0), (15, double.NaN), (10, 2.0)]);
        Assert.Equal([10, 2, 20, 1], points.SelectMany(point => point));
    }

    [Fact]
    public void A_long_curve_is_averaged_and_ends_at_its_last_step()
    {
        var points = NotebookCurves.SelectPoints(Enumerable.Range(1, 300).Select(step => (step, (double)step)));
        Assert.Equal(150, points.Count);
        Assert.Equal([300, 299.5], points[^1]);
    }
}
