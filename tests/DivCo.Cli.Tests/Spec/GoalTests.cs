using DivCo.Cli.Spec;
using DivCo.Formats;

namespace DivCo.Cli.Tests.Spec;

public sealed class GoalTests
{
    [Theory]
    [InlineData("diversity", "{diversity: maximize}")]
    [InlineData("[loss_g]", "{loss_g: minimize}")]
    [InlineData("[loss_g, diversity]", "{loss_g: minimize, diversity: maximize}")]
    [InlineData("{loss_g: maximize}", "{loss_g: maximize}")]
    [InlineData("[{loss_g: maximize}, diversity]", "{loss_g: maximize, diversity: maximize}")]
    public void Each_form_is_read_and_stored_and_replaces_an_earlier_goal(string goal, string stored)
    {
        var file = Read($"goal: {goal}");
        var complete = file.Resolved.Complete;

        Assert.Empty(file.Errors);
        Assert.Equal(stored, SweepGoal.Format(complete));
        Assert.Equal(file.Spec, Read("goal: {loss_d: minimize}", "goal={fit_gap: minimize}", $"goal={goal}").Spec);
        Assert.All([file.Spec, complete], spec =>
            Assert.Equal(spec, SweepFile.Parse("f", SweepDocument.Write(spec)).Spec)
        );
    }

    [Theory]
    [InlineData("metric: {name: loss_g}")]
    [InlineData("metrics: [{name: loss_g}, {name: loss_d}]")]
    [InlineData("", "metric.name=loss_g")]
    [InlineData("", "metrics=[loss_g, loss_d]")]
    [InlineData("goal: []")]
    [InlineData("goal: {loss_g: }")]
    [InlineData("goal: [loss_g, psnr], trial: {task: paired, metrics: {psnr: 'divco.metrics:PSNR'}}")]
    public void An_error_says_how_to_write_the_goal(string fields, params string[] changes) =>
        Assert.Mentions(Assert.Single(Read(fields, changes).Errors).Description, "goal");

    private static SweepFile Read(string fields, params string[] changes) =>
        SweepDraft
            .Parse("f", $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: x}}\nspec: {{{fields}}}")
            .Change(FieldChanges.Parse(changes))
            .Resolve();
}
