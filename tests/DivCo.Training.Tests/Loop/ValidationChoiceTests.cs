using DivCo.Api.V1;
using DivCo.Engine.Diagnosis;
using DivCo.Engine.Training;

namespace DivCo.Training.Tests.Loop;

/// <summary>The values are those of the steps 10, 20, 30 and so on.</summary>
public sealed class ValidationChoiceTests
{
    private static readonly Metric _error = new() { Name = "error", Direction = "minimize" };

    [Theory]
    [InlineData("minimize", 1, new[] { 5.0, 6, 4, 4, 4.5, 3 }, new[] { 10, 30, 40, 60 })]
    [InlineData("maximize", 1, new[] { 5.0, 6, 4, 6, 7, 3 }, new[] { 10, 20, 40, 50 })]
    [InlineData("minimize", 2, new[] { 5.0, 7, 8, 6, 6.5, 5 }, new[] { 10, 20, 40, 60 })]
    [InlineData("minimize", 0, new[] { 5.0, 4, 3 }, new int[0])]
    [InlineData("minimize", 1, new[] { double.NaN, 5, double.NegativeInfinity, 4 }, new[] { 20, 40 })]
    public void Only_the_best_so_far_are_saved(string direction, int keepBest, double[] values, int[] expected)
    {
        var goal = new Metric { Name = "error", Direction = direction };
        Assert.Equal(expected, ListSaved(new(goal, Last: 2, keepBest), values));
    }

    [Theory]
    [InlineData(1, 60, new[] { 10, 60 })]
    [InlineData(2, 60, new[] { 10, 50, 60 })]
    [InlineData(2, 69, new[] { 10, 50, 60 })]
    public void The_last_ones_of_the_run_are_saved(int keepLast, int lastStep, int[] expected) =>
        Assert.Equal(expected, ListSaved(new(_error, keepLast, Best: 1), [1, 2, 3, 4, 5, 6], lastStep));

    [Fact]
    public void All_are_saved_for_a_stopping_rule_and_for_a_user_who_keeps_more()
    {
        Assert.Equal([10, 20, 30], ListSaved(keeps: null, [1, 2, 3]));
        Assert.Equal([10, 20, 30], ListSaved(new(_error, Last: 3, Best: 1), [1, 2, 3]));
    }

    [Fact]
    public void A_goal_from_the_training_has_no_best_validation()
    {
        var goal = new Metric { Name = "recent_loss", Direction = "minimize" };
        Assert.Empty(ListSaved(new(goal, Last: 2, Best: 1), [3, 2, 1]));
    }

    private static List<int> ListSaved(KeepRule? keeps, double[] values, int lastStep = 1000)
    {
        var choice = new ValidationChoice(keeps, lastStep);
        return [.. values.Select(CreateValidation).Where(choice.Count).Select(validation => validation.Step)];
    }

    private static LatestValidation CreateValidation(double value, int index) =>
        new(Step: 10 * (index + 1), Gap: 10, new Dictionary<string, double> { ["error"] = value });
}
