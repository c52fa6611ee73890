namespace DivCo.Cli.Tests;

/// <summary>
/// Messages about misplaced and unknown options and arguments. The parser's own messages are misleading: they name the word after the wrong one.
/// </summary>
public sealed class CommandLineErrorsTests : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("divco-line-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [Theory]
    [InlineData(
        "run --steps 100",
        "divco run has no option --steps; set trial.steps in the sweep file: trial: {steps: 100}"
    )]
    [InlineData(
        "run x.yaml --steps 100",
        "divco run has no option --steps; set trial.steps in the sweep file: trial: {steps: 100}"
    )]
    [InlineData(
        "run --lr=0.1 x.yaml",
        "divco run has no option --lr; set trial.optimizer.lr in the sweep file: trial: {optimizer: {lr: 0.1}}"
    )]
    [InlineData(
        "run x.yaml --batch-size",
        "divco run has no option --batch-size; set trial.batch_size in the sweep file: trial: {batch_size: ...}"
    )]
    [InlineData(
        "submit x.yaml trial.steps=100",
        "divco submit doesn't take 'trial.steps=100'; set trial.steps in the sweep file: trial: {steps: 100}"
    )]
    [InlineData(
        "run x.yaml --metric fid",
        "divco run has no option --metric; set it in the sweep file; 'divco explain metric' lists its fields"
    )]
    [InlineData(
        "run x.yaml --data cifar-10",
        "divco run has no option --data; set trial.dataset.name in the sweep file: trial: {dataset: {name: cifar-10}}"
    )]
    [InlineData("run x.yaml --seed 3", "divco run has no option --seed; set seed in the sweep file: seed: 3")]
    [InlineData("run x.yaml --device cpu", "divco run has no option --device; did you mean --devices?")]
    [InlineData("run x.yaml --gpus 0", "divco run has no option --gpus; did you mean --devices?")]
    [InlineData("run --preview x.yaml", "divco run has no option --preview, but 'divco validate' has it")]
    [InlineData(
        "validate --processes 2 x.yaml",
        "divco validate has no option --processes, but 'divco run' and 'divco verify' have it"
    )]
    [InlineData("--results a run x.yaml", "--results must come after the command: divco run ... --results")]
    [InlineData("samples list x/0 --frobnicate", "divco samples list has no option --frobnicate; it has --results")]
    [InlineData("stop x --results r", "divco stop has no option --results")] // 14 other commands have this option, which are too many to list
    [InlineData("run x.yaml y.yaml", "unexpected argument 'y.yaml'; usage: divco run <file>")]
    [InlineData("run", "<file> is missing; usage: divco run <file>")]
    [InlineData("run x.yaml --devices", "--devices needs a value: --devices <devices>")]
    public async Task Messages_name_the_wrong_word_and_the_fix(string line, string answer)
    {
        var call = await Divco.RunAsync(line.Split(' '));
        Assert.Equal((2, ""), (call.Code, call.Out));
        var errors = call.Error.TrimEnd('\n').Split('\n');
        Assert.Equal($"divco: {answer}", errors[0]);
        Assert.StartsWith("divco: see 'divco ", Assert.Single(errors[1..]), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_path_with_spaces_needs_quotes()
    {
        Directory.CreateDirectory(Path.Combine(_folder, "My Photos"));
        var call = await Divco.RunAsync("init", Path.Combine(_folder, "My"), "Photos");
        Assert.StartsWith(
            $"divco: put quotes around a path with spaces: '{_folder}/My Photos'\n",
            call.Error,
            StringComparison.Ordinal
        );
    }

    /// <summary>After two dashes, a word is never an option. Negative numbers aren't options either.</summary>
    [Fact]
    public async Task A_file_may_begin_with_a_dash()
    {
        var call = await Divco.RunAsync("validate", "--", "--steps");
        Assert.StartsWith("divco: there is no file '--steps'", call.Error, StringComparison.Ordinal);
    }
}
