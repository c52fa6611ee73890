using DivCo.EndToEnd.Tests.Processes;
using DivCo.Platform;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Settings of the memory allocator. Every program that trains must have them, no matter how it was started.</summary>
[Trait("processes", "own")]
public sealed class AllocatorTests
{
    private const string Devices = "--devices sim:1 --silo-port 0 --gateway-port 0 --exchange-port 0 --admin-port 0";

    [Theory]
    [InlineData($"divco serve --no-restart --api-port 0 {Devices}")]
    [InlineData($"divco serve --api-port 0 {Devices}")]
    [InlineData("divco run sweep.yaml --devices cpu:2")]
    public async Task A_program_that_trains_has_the_settings(string command)
    {
        await using var scenario = new Scenario();
        scenario.Write("sweep.yaml", Specs.Tiny(steps: 100_000));
        var process = Start(scenario, command);
        await MustBecome(scenario, process, AllocatorSettings.Variables);
    }

    [Fact]
    public async Task A_variable_that_the_user_has_set_keeps_its_value()
    {
        await using var scenario = new Scenario();
        var process = Start(scenario, $"divco serve --no-restart --api-port 0 {Devices}", "MALLOC_ARENA_MAX=3");
        await MustBecome(
            scenario,
            process,
            new Dictionary<string, string>(AllocatorSettings.Variables) { ["MALLOC_ARENA_MAX"] = "3" }
        );
        Assert.Equal([process.Id], scenario.Processes.Servers()); // it restarted itself with the same process ID
    }

    /// <summary>Starts a command without the settings that the tests may have inherited.</summary>
    private static DivcoProcess Start(Scenario scenario, string command, params string[] variables)
    {
        var words = command.Split(' ');
        return scenario.Start(
            words[0],
            "/usr/bin/env",
            [
                .. AllocatorSettings.Variables.Keys.SelectMany(name => new[] { "-u", name }),
                .. variables,
                Installation.Find(words[0]),
                .. words[1..],
            ]
        );
    }

    private static Task MustBecome(
        Scenario scenario,
        DivcoProcess process,
        IReadOnlyDictionary<string, string> variables
    ) =>
        Deadline.Until(
            $"the server to have {string.Join(' ', variables)}",
            () =>
                !process.HasExited
                && scenario.Processes.Servers() is [var id]
                && !variables.Select(one => $"{one.Key}={one.Value}").Except(MarkedProcesses.VariablesOf(id)).Any(),
            instead: process.ToString
        );
}
