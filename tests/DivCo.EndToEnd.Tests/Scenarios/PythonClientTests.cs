using System.Security.Cryptography;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>The Python client, installed from its wheel.</summary>
public sealed class PythonClientTests
{
    private const string Python = "/usr/bin/python3",
        Protoc = "/usr/bin/protoc",
        Plugin = "/usr/bin/grpc_python_plugin";

    [Fact]
    public async Task It_submits_watches_and_downloads_a_checkpoint_over_TLS_with_a_token()
    {
        await using var scenario = new Scenario();
        var wheel = await Build(scenario);

        var tls = await scenario.Secure("submitter");
        var server = await scenario.Server(
            "only",
            devices: 2,
            options: ["--tls", tls, "--tokens", scenario.TokenFile()]
        );
        var target = Path.Combine(scenario.Folder, "downloaded");
        var client = Run(scenario, wheel, scenario.Identity!.Token, scenario.Write("spec.json", Spec), target, server);
        Assert.True(await client.WaitForExit(Deadline.Training) == 0, $"{client}");
        Assert.Contains(" succeeded: ", client.Errors.Text, StringComparison.Ordinal);
        CheckpointFiles.MustVerify(target);
        var id = client.Output.Lines[0].Split(' ')[1];
        Assert.Equal(
            Hashes.From((await scenario.Sweep(id).TryGet())!).Weights,
            Convert.ToHexStringLower(
                SHA256.HashData(
                    await File.ReadAllBytesAsync(
                        Path.Combine(target, "weights.safetensors"),
                        TestContext.Current.CancellationToken
                    )
                )
            )
        );

        // The server is on this machine, but doesn't read its files for a token.
        Directory.CreateDirectory(Path.Combine(scenario.Folder, "photos"));
        var photos = scenario.Write("photos.json", Spec.Replace("\"modes\"", "\"image-folder\", \"path\": \"photos\""));
        var refused = Run(scenario, wheel, scenario.Identity.Token, photos, target, server);
        Assert.NotEqual(0, await refused.WaitForExit());
        Assert.Mentions(refused.Errors.Lines[^1], "ValueError", "photos", "divco submit");

        var stranger = Run(
            scenario,
            wheel,
            "divco_guessed",
            Path.Combine(scenario.Folder, "spec.json"),
            target,
            server
        );
        Assert.NotEqual(0, await stranger.WaitForExit());
        Assert.Contains("UNAUTHENTICATED", stranger.Errors.Text, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task It_reaches_a_local_server_without_the_proxy()
    {
        await using var scenario = new Scenario();
        var wheel = await Build(scenario);
        var server = await scenario.Server("only");
        var client = scenario.Start(
            "client",
            Python,
            ["-c", "import divco; divco.Client().sweep('absent')"],
            null,
            new("PYTHONPATH", wheel),
            new("DIVCO_SERVER", $"{server.Address}"),
            new("http_proxy", "http://127.0.0.1:9"),
            new("no_proxy", "example.org")
        );
        await client.WaitForExit();
        Assert.Contains("NOT_FOUND", client.Errors.Text, StringComparison.Ordinal);
    }

    /// <summary>After a server has exited, any user can listen on its port.</summary>
    [Fact]
    public async Task It_sends_no_token_to_a_stranger_who_holds_the_port()
    {
        await using var scenario = new Scenario();
        var wheel = await Build(scenario);
        var (stranger, address) = await PortSquatter.Listen(scenario);
        var client = scenario.Start(
            "client",
            Python,
            ["-c", "import divco; divco.Client().sweeps()"],
            null,
            new("PYTHONPATH", wheel),
            new("DIVCO_SERVER", address),
            new("DIVCO_TOKEN", "divco_guessed")
        );
        Assert.NotEqual(0, await client.WaitForExit());
        Assert.Mentions(client.Errors.Text, "user 65534", "token");
        Assert.DoesNotContain("heard", stranger.Output.Text, StringComparison.Ordinal);
    }

    /// <returns>Path of the client's wheel.</returns>
    private static async Task<string> Build(Scenario scenario)
    {
        await MustHaveTools(scenario);
        var build = scenario.Start(
            "build",
            Python,
            [Path.Combine(Installation.Repository, "src", "python", "build"), scenario.Folder]
        );
        Assert.True(await build.WaitForExit() == 0, $"{build}");
        return build.Output.Lines[^1];
    }

    private const string Spec = """
        {"name": "python", "parameters": {"tau": {"values": [0.5]}}, "limits": {"max_trials": 1}, "resources": {"workers": 2}, "method": "grid",
         "metric": {"name": "diversity", "goal": "maximize"},
         "trial": {"task": "class_conditional", "objective": "divco", "dataset": {"name": "modes"},
          "model": {"width": 4, "image_size": 32, "latent_dim": 16, "feature_dim": 16}, "batch_size": 8, "negatives": 4, "steps": 12,
          "shards": {"data": 4}, "checkpoint": {"every": 4}, "report_every": 2}}
        """;

    private static DivcoProcess Run(
        Scenario scenario,
        string wheel,
        string token,
        string spec,
        string target,
        Server server
    ) =>
        scenario.Start(
            "client.py",
            Python,
            [Path.Combine(Installation.Repository, "examples", "python", "client.py"), spec, target],
            null,
            new("PYTHONPATH", wheel),
            new("DIVCO_SERVER", $"{server.Address}"),
            new("DIVCO_CA", scenario.Identity!.Authority),
            new("DIVCO_TOKEN", token)
        );

    private static async Task MustHaveTools(Scenario scenario)
    {
        string? missing = null;
        foreach (var tool in (string[])[Python, Protoc, Plugin])
        {
            missing ??= File.Exists(tool) ? null : $"{tool} is missing";
        }

        if (missing is null)
        {
            var import = scenario.Start("python3", Python, ["-c", "import grpc, google.protobuf"]);
            missing = await import.WaitForExit() == 0 ? null : import.Errors.Lines[^1];
        }

        Assert.SkipWhen(
            missing is not null && Environment.GetEnvironmentVariable("CI") != "true",
            $"{missing} (Debian: protobuf-compiler protobuf-compiler-grpc python3-grpcio python3-protobuf)"
        );
    }
}
