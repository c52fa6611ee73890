using DivCo.Cli.Commands;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Submit.Spec;

namespace DivCo.Cli.Tests;

/// <summary>Checks of an image folder before a server starts.</summary>
public sealed class DataCheckTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Sweep => Path.Combine(_folder, "sweep.yaml");

    public void Dispose() => _folder.Dispose();

    [Fact]
    public async Task A_run_refuses_what_validate_refuses_before_a_server_starts()
    {
        Directory.CreateDirectory(Path.Combine(_folder, "photos"));
        Write("photos");
        var validate = await Divco.RunAsync("validate", Sweep);
        var run = await Divco.RunAsync("run", Sweep, "--results", $"{_folder}/results");
        Assert.Equal((2, 2, validate.Error), (validate.Code, run.Code, run.Error));
        Assert.Contains($"{_folder}/photos", run.Error, StringComparison.Ordinal);
        Assert.False(Directory.Exists($"{_folder}/results"));
    }

    [Theory]
    [InlineData("nowhere", "")]
    [InlineData("photos.zip", "; it is a file, not a folder; if it is an archive, unpack it")]
    [InlineData("$DIVCO_NOT_SET/photos", "; the variable DIVCO_NOT_SET is not set")]
    public async Task A_missing_folder_is_named_with_what_is_wrong_with_its_path(string path, string reason)
    {
        File.WriteAllText(Path.Combine(_folder, "photos.zip"), "");
        Write(path == "photos.zip" ? Path.Combine(_folder, path) : path);
        foreach (var command in (string[])["run", "validate"])
        {
            var call = await Divco.RunAsync(command, Sweep);
            Assert.Equal((2, ""), (call.Code, call.Out));
            Assert.StartsWith($"{Sweep}:7:", call.Error, StringComparison.Ordinal);
            Assert.Contains($"or in DIVCO_DATA{reason}; put the images there", call.Error, StringComparison.Ordinal);
        }
    }

    /// <summary>A sweep for a cluster names an image folder of the servers, so this machine needn't have that folder.</summary>
    [Fact]
    public async Task Validate_only_mentions_a_missing_folder_if_a_server_on_another_machine_is_named()
    {
        Write("nowhere");
        var validate = await Divco.RunAsync("validate", Sweep, "--server", "https://10.0.0.4:7400");
        Assert.Equal((0, ""), (validate.Code, validate.Error));
        Assert.Mentions(validate.Out, "warning:", "'nowhere'", "not checked");
    }

    /// <summary>Errors of the networks and of the images don't depend on each other.</summary>
    [Theory]
    [InlineData("steps", true)]
    [InlineData("setps", false)]
    public async Task All_errors_are_shown_at_once(string steps, bool areImagesChecked)
    {
        Directory.CreateDirectory(Path.Combine(_folder, "photos"));
        Write("photos", more: $"evaluation: {{ features: absent.safetensors }}\n    {steps}: 20");
        var run = await Divco.RunAsync("run", Sweep);
        Assert.Equal(2, run.Code);
        Assert.Mentions(run.Error, $"{Sweep}:8:", "trial.evaluation.features", "there is no file");
        Assert.Equal(areImagesChecked, run.Error.Contains($"{_folder}/photos", StringComparison.Ordinal));
        Assert.Equal(!areImagesChecked, run.Error.Contains("did you mean steps?", StringComparison.Ordinal));
    }

    [Fact]
    public async Task A_preview_is_drawn_for_each_folder_that_the_search_can_take()
    {
        foreach (var name in (string[])["a", "b"])
        {
            Photos.Write(Path.Combine(_folder, name));
        }

        Write("a", parameters: "{dataset.path: {values: [a, b]}}");
        var (code, _) = await DataCheck.RunAsync(
            SweepFile.Read(Sweep).Resolved,
            new Terminal(TextWriter.Null, TextWriter.Null, live: false),
            TestContext.Current.CancellationToken,
            preview: Path.Combine(_folder, "x-preview.png")
        );
        Assert.Equal(ExitCode.Ok, code);
        Assert.Equal(
            ["x-preview-1.png", "x-preview.png"],
            Directory.GetFiles(_folder, "*.png").Select(Path.GetFileName).Order()
        );
    }

    /// <summary>The default data set depends on the task, so a spec with defaults doesn't name one.</summary>
    [Fact]
    [Trait("speed", "slow")] // the default data sets come from Fashion-MNIST, which the quick tests don't need
    public async Task A_search_over_tasks_needs_no_data_set()
    {
        File.WriteAllText(
            Sweep,
            """
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: x}
            spec:
              parameters: {task: {values: [class_conditional, paired]}}
            """
        );
        var validate = await Divco.RunAsync("validate", Sweep);
        Assert.Equal((0, ""), (validate.Code, validate.Error));
    }

    [Theory]
    [InlineData(@"C:\Users\me\photos", @"; it is a Windows path: in WSL, C:\ is /mnt/c/")]
    [InlineData(@"photos\cats", @"; write / between folders, not \")]
    [InlineData("file:///home/me/photos", "; it is a URL: name a folder on this machine")]
    [InlineData("s3://bucket/photos", "; it is a URL: name a folder on this machine")]
    [InlineData("\"photos\"", "; leave out the inner quotes")]
    [InlineData("~alice/photos", "; ~ stands only for your own home folder")]
    [InlineData("%USERPROFILE%/photos", "; write variables as $NAME, not %NAME%")]
    [InlineData("photos", "")]
    public void A_path_that_only_works_elsewhere_is_explained(string path, string reason) =>
        Assert.Equal(reason, UserPath.ExplainMissing(path));

    [Theory]
    [InlineData("~/photos", "/home/me/photos")]
    [InlineData("~", "/home/me")]
    [InlineData("$HOME/photos", "/home/me/photos")]
    [InlineData("/data/${USER}/photos", "/data/me/photos")]
    [InlineData("$OTHER/photos", "$OTHER/photos")]
    [InlineData("a~b/~", "a~b/~")]
    public void A_path_is_expanded_like_in_a_shell(string typed, string expected)
    {
        var variables = new Dictionary<string, string> { ["HOME"] = "/home/me/", ["USER"] = "me" };
        Assert.Equal(
            expected,
            UserPath
                .Expand(typed, name => variables.GetValueOrDefault(name))
                .Replace("//", "/", StringComparison.Ordinal)
        );
    }

    /// <param name="more">Further lines for the trial, in YAML.</param>
    private void Write(string path, string? parameters = null, string more = "")
    {
        var dataset = parameters is null ? $"name: image-folder, path: {path}" : "name: image-folder";
        File.WriteAllText(
            Sweep,
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: x}
            spec:
              parameters: {{parameters ?? "{}"}}
              trial:
                dataset: { {{dataset}} }
                {{more}}
            """
        );
    }
}
