using DivCo.Api.V1;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Submit.Spec;

namespace DivCo.Cli.Tests.Spec;

public sealed class BareNamesTests
{
    private static readonly string[] _arguments = ["lr", "betas", "tau", "model", "config", "threads", "batch_size"];

    [Theory]
    [InlineData("parameters: {lr: [0.1, 1.0]}", "parameters: {arguments.lr: [0.1, 1.0]}")]
    [InlineData("parameters: {betas: [!tuple [1, 2], null]}", "parameters: {arguments.betas: [!tuple [1, 2], null]}")]
    [InlineData("parameters: {model: [a, b]}", "parameters: {arguments.model: [a, b]}")]
    [InlineData("parameters: {config.depth: [1, 2]}", "parameters: {arguments.config.depth: [1, 2]}")]
    [InlineData("parameters: {batch_size: [1, 2]}", "parameters: {arguments.batch_size: [1, 2]}")]
    [InlineData("tau: 0.5, lr: 2.0, model: a", "arguments: {tau: 0.5, lr: 2.0, model: a}")]
    public void A_bare_name_means_the_argument(string given, string meant)
    {
        var bare = BareNames.Qualify(Create(given), _arguments);
        Assert.Empty(bare.Errors);
        Assert.Equal(Read(Create(meant)), Read(bare.Settings));
    }

    [Theory]
    [InlineData("radius: 0.5")]
    [InlineData("threads: 2, arguments.threads: 1")]
    [InlineData("model: {channels: 3}")]
    [InlineData("parameters: {threads: [1, 2]}, arguments.threads: 1")]
    public void The_settings_of_divco_stay_within_reach(string given)
    {
        var bare = BareNames.Qualify(Create(given), _arguments);
        Assert.Empty(bare.Errors.Concat(bare.Warnings));
        Assert.Equal(Read(Create(given)), Read(bare.Settings));
    }

    [Theory]
    [InlineData("parameters: {threads: [1, 2]}", "arguments.threads")]
    [InlineData("lr: 1, arguments.lr: 2", "arguments.lr")]
    [InlineData("tau: 0.5, arguments.tau: 1", "arguments.tau")]
    public void An_ambiguous_name_is_refused(string given, string advice) =>
        Assert.Mentions(Assert.Single(BareNames.Qualify(Create(given), _arguments).Errors).Description, advice);

    [Fact]
    public void A_fixed_setting_with_the_name_of_an_argument_gets_a_warning()
    {
        var bare = BareNames.Qualify(Create("threads: 2"), _arguments);
        Assert.Equal(2, Read(bare.Settings).Trial.Threads);
        Assert.Mentions(Assert.Single(bare.Warnings).Description, "arguments.threads");
    }

    [Fact]
    public void The_command_line_replaces_the_argument_of_a_file()
    {
        var file = SweepDraft.Parse("sweep.yaml", "spec: {trial: {arguments: {lr: 1}}}");
        var bare = BareNames.Qualify(file.Change(FieldChanges.Parse(["lr=2"])).Given!, _arguments);
        Assert.Equal(2, ArgumentValue.ToNumber(Read(bare.Settings).Trial.Arguments["lr"]));
    }

    private static YamlTree Create(string fields) => FieldChanges.ParseMapping($"{{{fields}}}");

    private static SweepSpec Read(YamlTree settings)
    {
        List<Finding> errors = [];
        var spec = new SweepSpec();
        new SpecReader(errors).Read(spec, settings.At("spec")!, "");
        Assert.Empty(errors);
        return spec;
    }
}
