namespace DivCo.Cli.Tests;

/// <summary>What errors say about a wrong word: which word was meant, and which characters can't be seen.</summary>
public sealed class HintTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    [Theory]
    [InlineData("valdiate", "'divco validate'?")]
    [InlineData("set", null)]
    [InlineData("run x.yaml --proceses 2", "--processes?")]
    [InlineData("extend x --max-hours 2", null)]
    [InlineData("explain lamda_kl", "trial.lambda_kl?")]
    [InlineData("explain lambda_vgg", null)]
    public async Task A_command_line_gets_a_hint_only_for_a_typing_error(string line, string? hint) =>
        CheckHint(await Divco.RunAsync(line.Split(' ')), hint);

    [Theory]
    [InlineData("trial: {lambda_vgg: 1}", null)]
    [InlineData("trial: {lambda_ssim: 1}", null)]
    [InlineData("trial: {dataset: {name: cifar-100}}", null)]
    [InlineData("trial: {dataset: {name: cifar10}}", "cifar-10?")]
    [InlineData("parameters: {z_dim: {values: [1]}}", "model.latent_dim?")]
    [InlineData("limits: {min_trials: 1}", null)]
    [InlineData("goal: loss_vgg", null)]
    [InlineData("goal: frechet_distanse", "frechet_distance?")]
    public async Task A_file_gets_a_hint_only_for_a_typing_error(string spec, string? hint) =>
        CheckHint(await Validate($"  {spec}"), hint);

    [Theory]
    [InlineData("trial: {model: {reverse_generator: back.py:Back}}")]
    [InlineData("parameters: {gradient_penalty: {values: [1]}}")]
    public async Task Other_losses_and_more_networks_need_a_step(string spec) =>
        Assert.Mentions((await Validate($"  {spec}")).Error, "docs/loops.md");

    [Theory]
    [InlineData("trial: {model: {generator: mine}}")]
    [InlineData("trial: {model: {encoder: mine}}")]
    [InlineData("parameters: {model.discriminator: {values: [mine]}}")]
    public async Task A_field_of_own_networks_names_the_way_in_Python(string spec) =>
        Assert.Mentions((await Validate($"  {spec}")).Error, "Python", "docs/from-a-loop.md");

    [Theory]
    [InlineData("run \u2013devices cpu x.yaml", "U+2013", "--devices")]
    [InlineData("run x.yaml \u200B--resume", "U+200B", "--resume")]
    [InlineData("run x.yaml --devices\u00A0cpu", "U+00A0")]
    [InlineData("run x.yaml --id x\r", "U+000D")]
    [InlineData("validate \u201Cx.yaml\u201D", "U+201C", "U+201D")]
    [InlineData("get a\u2011b", "U+2011")]
    [InlineData("\uFEFFlist", "U+FEFF", "divco list")]
    public async Task Hidden_characters_of_a_command_line_are_named(string line, params string[] values) =>
        Assert.Mentions((await Divco.RunAsync(line.Split(' '))).Error, values);

    [Theory]
    [InlineData("  trial: {steps\u200B: 1}", "U+200B", "steps?")]
    [InlineData("  trial: {steps: 10\u00A0}", "U+00A0")]
    [InlineData("  trial: {tau: 1e\u22123}", "U+2212")]
    [InlineData("  trial: {dataset: {name: cifar\u201310}}", "U+2013", "cifar-10?")]
    [InlineData("  trial: {dataset: {name: image-folder, path: \u2018photos\u2019}}", "U+2018")]
    [InlineData("\u00A0\u00A0seed: 1", "2 x U+00A0")]
    [InlineData("  seed: 1\n  method:\u00A0grid\n  trial: {}", ":6:10:", "U+00A0")]
    [InlineData("  seed: 1\n \u00A0method: grid", ":6:2:", "U+00A0")]
    public async Task Hidden_characters_of_a_file_are_named(string spec, params string[] values) =>
        Assert.Mentions((await Validate(spec)).Error, values);

    private static void CheckHint(Divco call, string? hint)
    {
        Assert.Equal(2, call.Code);
        Assert.Equal(
            hint,
            call.Error.Split("did you mean ").ElementAtOrDefault(1)?.Split('?')[0] is { } meant ? $"{meant}?" : null
        );
    }

    private Task<Divco> Validate(string spec)
    {
        var file = Path.Combine(_folder, "sweep.yaml");
        File.WriteAllText(file, $"apiVersion: divco/v1\nkind: Sweep\nmetadata: {{name: x}}\nspec:\n{spec}\n");
        return Divco.RunAsync("validate", file);
    }
}
