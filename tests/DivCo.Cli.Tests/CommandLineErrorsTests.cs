namespace DivCo.Cli.Tests;

/// <summary>
/// Messages about misplaced and unknown options and arguments. The parser's own messages are misleading: they name the word after the wrong one.
/// </summary>
public sealed class CommandLineErrorsTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("run --steps 100", "divco run", "--steps", "trial.steps", "trial: {steps: 100}")]
    [InlineData("run x.yaml --steps 100", "divco run", "--steps", "trial.steps", "trial: {steps: 100}")]
    [InlineData("run --lr=0.1 x.yaml", "divco run", "--lr", "trial.optimizer.lr", "trial: {optimizer: {lr: 0.1}}")]
    [InlineData("run x.yaml --batch-size", "divco run", "--batch-size", "trial.batch_size", "trial: {batch_size: ...}")]
    [InlineData(
        "submit x.yaml trial.steps=100",
        "divco submit",
        "'trial.steps=100'",
        "trial.steps",
        "trial: {steps: 100}"
    )]
    [InlineData("run x.yaml --metric fid", "divco run", "--metric", "--set goal=fid")]
    [InlineData(
        "run x.yaml --data cifar-10",
        "divco run",
        "--data",
        "trial.dataset.name",
        "trial: {dataset: {name: cifar-10}}"
    )]
    [InlineData("run x.yaml --seed 3", "divco run", "--seed", "seed: 3")]
    [InlineData("run x.yaml --device cpu", "divco run", "--device", "--devices")]
    [InlineData("run x.yaml --gpus 0", "divco run", "--gpus", "--devices")]
    [InlineData("generate x --step 5", "divco generate", "--step", "@200")]
    [InlineData("run --preview x.yaml", "divco run", "--preview", "'divco validate'")]
    [InlineData("validate --processes 2 x.yaml", "divco validate", "--processes", "'divco run'", "'divco verify'")]
    [InlineData("--results a run x.yaml", "--results", "divco run ... --results")]
    [InlineData("checkpoints x/0 --frobnicate", "divco checkpoints", "--frobnicate", "--results")]
    [InlineData("download x --results r", "divco download", "--results")] // too many other commands have this option to list them
    [InlineData("serve --port 80", "divco serve", "--port", "--api-port")]
    [InlineData("board --allowed-hosts *", "--allowed-hosts *")]
    [InlineData("run x.yaml --allowed-hosts http://node7:80", "--allowed-hosts http://node7:80")]
    [InlineData("run x.yaml y.yaml", "'y.yaml'", "divco run <file>")]
    [InlineData("run", "<file> is missing; usage: divco run <file>")]
    [InlineData("validate ", "<file> is empty")]
    [InlineData("run x.yaml --results ", "--results", "empty")]
    [InlineData("run x.yaml --devices", "--devices", "--devices <devices>")]
    public async Task Messages_name_the_wrong_word_and_the_fix(string line, params string[] values)
    {
        var call = await Divco.RunAsync(line.Split(' '));
        Assert.Equal((2, ""), (call.Code, call.Out));
        var errors = call.Error.TrimEnd('\n').Split('\n');
        Assert.Mentions(errors[0], ["divco: ", .. values]);
        Assert.StartsWith("divco: see 'divco ", Assert.Single(errors[1..]), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_path_with_spaces_needs_quotes()
    {
        Directory.CreateDirectory(Path.Combine(_folder, "My Photos"));
        var call = await Divco.RunAsync("init", Path.Combine(_folder, "My"), "Photos");
        Assert.Mentions(call.Error, "quotes", $"'{_folder}/My Photos'");
    }

    /// <summary>After two dashes, a word is never an option. Negative numbers aren't options either.</summary>
    [Fact]
    public async Task A_file_may_begin_with_a_dash()
    {
        var call = await Divco.RunAsync("validate", "--", "--steps");
        Assert.Mentions(call.Error, "no file", "'--steps'");
    }
}
