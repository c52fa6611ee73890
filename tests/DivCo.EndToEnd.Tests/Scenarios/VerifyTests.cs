using System.Security.Cryptography;
using System.Text.Json;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of <c>divco verify</c>, which checks that different numbers of workers, a kill and a resume all lead to the same weights.</summary>
public sealed class VerifyTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task One_two_and_three_workers_a_kill_and_a_resume_come_to_one_result()
    {
        await using var scenario = new Scenario();
        var spec = scenario.Write("tiny.yaml", Specs.Tiny());
        var proof = await scenario.Run(
            "verify",
            spec,
            "--workers",
            "1,2,3",
            "--kill",
            "--results",
            scenario.Results,
            "--output",
            "json"
        );

        proof.MustSucceed();
        Assert.True(proof.Json.GetProperty("identical").GetBoolean());
        Assert.StartsWith("cpu ", proof.Json.GetProperty("hardware_class").GetString(), StringComparison.Ordinal);
        var runs = proof.Json.GetProperty("runs").EnumerateArray().ToList();
        Assert.Equal(["1", "2", "3", "3-killed", "1-to-3"], runs.Select(run => run.GetProperty("name").GetString()));
        Assert.All(runs, run => Assert.Equal(6, run.GetProperty("step").GetInt32()));
        Assert.All(runs, run => Assert.Equal(Text(runs[0], "weights_sha256"), Text(run, "weights_sha256")));
        Assert.All(runs, run => Assert.Equal(Text(runs[0], "state_sha256"), Text(run, "state_sha256")));
        Assert.Contains("silo-0 exited with code 137", proof.Errors, StringComparison.Ordinal);
        Assert.Empty(scenario.Processes.Servers());

        // The files on disk must have the hashes that the command reported.
        foreach (var run in runs)
        {
            var trial = Path.Combine(scenario.Results, Text(run, "name"), "verify", "trials", "0");
            var checkpoint = Directory.GetDirectories(Path.Combine(trial, "checkpoints"), "step-000006-*").Single();
            Assert.Equal(
                Text(run, "weights_sha256"),
                Convert.ToHexStringLower(
                    SHA256.HashData(File.ReadAllBytes(Path.Combine(checkpoint, "weights.safetensors")))
                )
            );
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task An_interrupted_verify_leaves_no_server_and_no_file()
    {
        await using var scenario = new Scenario();
        var temporary = Directory.CreateDirectory(Path.Combine(scenario.Folder, "tmp")).FullName;
        var proof = scenario.Start(
            "divco verify",
            "/usr/bin/env",
            [
                $"TMPDIR={temporary}",
                Installation.Divco,
                "verify",
                scenario.Write("tiny.yaml", Specs.Tiny()),
                "--workers",
                "2",
            ]
        );
        await proof.WaitForLine("  step ", Deadline.Training);
        proof.Send(Signal.Interrupt);
        Assert.Equal(130, await proof.WaitForExit());
        Assert.Empty(scenario.Processes.Servers());
        Assert.Empty(Directory.GetFileSystemEntries(temporary, "divco-verify-*"));
    }

    private static string Text(JsonElement run, string name) => run.GetProperty(name).GetString()!;
}
