using DivCo.Cli.Commands;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Cli.Tests;

/// <summary>Checks of an image folder before a server starts. A script replaces divco-server.</summary>
public sealed class ImageCheckTests : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("divco-images-").FullName;

    private string Sweep => Path.Combine(_folder, "sweep.yaml");

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [Fact]
    public async Task A_run_refuses_what_validate_refuses_before_a_server_starts()
    {
        Directory.CreateDirectory(Path.Combine(_folder, "photos"));
        Write("photos");
        var server = Server("""[ "$1" = images ] && { echo "divco: 48 of 48 files cannot be used" >&2; exit 1; }""");
        var run = await Divco.RunAsync("run", Sweep, "--server-path", server, "--results", $"{_folder}/results");
        Assert.Equal((2, "divco: 48 of 48 files cannot be used\n"), (run.Code, run.Error));
        Assert.Equal(["images"], File.ReadAllLines($"{_folder}/calls"));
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
        foreach (var command in (string[])["run", "validate", "plan"])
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
        Assert.Contains("warning: the images in 'nowhere' were not checked", validate.Out, StringComparison.Ordinal);
    }

    /// <summary>
    /// Errors of the networks and of the images don't depend on each other. If the file has other errors, networks are tested, but not compared with
    /// the trials.
    /// </summary>
    [Theory]
    [InlineData("d.pt2", "steps: 20", "images", "networks")]
    [InlineData("absent.pt2", "steps: 20", "images", "networks --test-only")]
    [InlineData("absent.pt2", "setps: 20", "networks --test-only")]
    public async Task All_errors_are_shown_at_once(string discriminator, string steps, params string[] checks)
    {
        Directory.CreateDirectory(Path.Combine(_folder, "photos"));
        Array.ForEach(["g.pt2", "d.pt2"], file => File.WriteAllText(Path.Combine(_folder, file), ""));
        Write(
            "photos",
            more: $"model: {{ generator: g.pt2, discriminator: {discriminator}, latent_dim: 10 }}\n    {steps}"
        );
        var server = Server(
            """
            cat > /dev/null
            case $1 in
              networks) echo '[{"field": "trial.model.generator", "message": "g.pt2 is broken", "is_error": true}]';;
              images) echo "divco: 48 of 48 files cannot be used" >&2; exit 1;;
            esac
            """
        );
        var run = await Divco.RunAsync("run", Sweep, "--server-path", server);
        Assert.Equal(2, run.Code);
        Assert.Equal(checks, File.ReadAllLines($"{_folder}/calls").Select(call => call.Trim()).Order());
        Assert.Contains($"{Sweep}:8:", run.Error, StringComparison.Ordinal);
        Assert.Contains("trial.model.generator: g.pt2 is broken", run.Error, StringComparison.Ordinal);
        Assert.Equal(discriminator == "absent.pt2", run.Error.Contains("there is no file", StringComparison.Ordinal));
        Assert.Equal(checks.Contains("images"), run.Error.Contains("48 of 48 files", StringComparison.Ordinal));
        Assert.Equal(
            steps.StartsWith('s') && steps[1] == 'e',
            run.Error.Contains("did you mean steps?", StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task A_preview_is_drawn_for_each_folder_that_the_search_can_take()
    {
        foreach (var name in (string[])["a", "b"])
        {
            Directory.CreateDirectory(Path.Combine(_folder, name));
        }

        Write("a", parameters: "{dataset.path: {values: [a, b]}}");
        var output = new StringWriter();
        var (code, _) = await ImageCheck.RunAsync(
            SweepDefaults.Apply(SweepFile.Read(Sweep).Spec),
            new Terminal(output, output, live: false),
            TestContext.Current.CancellationToken,
            preview: Path.Combine(_folder, "x-preview.png"),
            server: Server("""while [ "$1" != --preview ]; do shift; done; echo "drew $2" """)
        );
        Assert.Equal(ExitCode.Ok, code);
        Assert.Equal(
            ["drew x-preview.png", "drew x-preview-1.png"],
            output
                .ToString()
                .Split('\n')
                .Where(line => line.StartsWith("drew", StringComparison.Ordinal))
                .Select(line => line.Replace($"{_folder}/", "", StringComparison.Ordinal))
        );
    }

    [Theory]
    [InlineData("fashion-mnist", true, false)]
    [InlineData("fashion-mnist", false, true)]
    [InlineData("modes", true, true)]
    public async Task Validate_needs_the_files_of_a_data_set_with_a_name(string name, bool withNamed, bool passes)
    {
        var (code, _) = await ImageCheck.RunAsync(
            new SweepSpec { Trial = new TrialSpec { Dataset = new DatasetSpec { Name = name } } },
            new Terminal(TextWriter.Null, TextWriter.Null, live: false),
            TestContext.Current.CancellationToken,
            server: Server("exit 1"),
            withNamed: withNamed
        );
        Assert.Equal(passes ? ExitCode.Ok : ExitCode.Usage, code);
    }

    /// <summary>The default data set depends on the task, so a spec with defaults doesn't name one.</summary>
    [Fact]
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

    private string Server(string body)
    {
        var path = Path.Combine(_folder, "server");
        File.WriteAllText(path, $"#!/bin/sh\necho \"$*\" >> {_folder}/calls\n{body}\n");
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        return path;
    }
}
