using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Two real servers train the loop of tests/python/traffic_steps.py, and the kernel counts all bytes on their cables.</summary>
[Trait("speed", "long")]
public sealed class ServerTrafficTests(ITestOutputHelper output)
{
    private const int Inputs = 1024;
    private const int Outputs = 2048;

    /// <summary>The counted steps lie between the audits of steps 8 and 16, in which the loop exchanges gradients too.</summary>
    private const int FirstStep = 9;
    private const int EndStep = 15;

    private const int KilledStep = 18;

    [Theory]
    [InlineData(2)]
    [InlineData(4)]
    public async Task A_server_sends_one_gradient_in_a_step_and_a_kill_changes_no_bit(int devices)
    {
        TestPython.Require("torch");
        var blocker = Network.FindSkipReason();
        Assert.SkipWhen(blocker is not null, blocker ?? "");
        using var network = new Network();
        await using var scenario = new Scenario { Environment = { ["DIVCO_PYTHON"] = TestPython.Program } };
        var shards = 2 * devices;
        NetworkNode[] nodes = [network.Node("north"), network.Node("south")];
        await Serve("north", nodes[0], kill: null);
        var alone = await (await Submit(workers: "1")).WaitForSuccess();

        var south = await Serve("south", nodes[1], $"device=south/,update={KilledStep},phase=after_first_chunk");
        var firstGate = Directory.CreateDirectory(Path.Combine(scenario.Folder, $"gate-{FirstStep}"));
        var endGate = Directory.CreateDirectory(Path.Combine(scenario.Folder, $"gate-{EndStep}"));
        var sweep = await Submit(workers: $"[{devices}, {shards}]");
        var before = await CountAt(firstGate);
        var after = await CountAt(endGate);

        const double BytesOfGradients = (EndStep - FirstStep) * Inputs * Outputs * sizeof(float);
        double[] gradients = [.. after.Zip(before, (end, start) => (end - start) / BytesOfGradients)];
        output.WriteLine($"gradients in a step: {string.Join(" and ", gradients)}");
        Assert.All(gradients, sent => Assert.InRange(sent, 1, 1.1));
        Assert.Equal(Hashes.From(alone), Hashes.From(await sweep.WaitForSuccess()));
        Assert.Equal(128 + (int)Signal.Kill, await south.Process.WaitForExit());

        Task<Server> Serve(string name, NetworkNode node, string? kill) =>
            scenario.Server(name, devices, node, kill, "--allow-code", "--python-only");

        async Task<long[]> CountAt(DirectoryInfo gate)
        {
            await Deadline.Until(
                $"{shards} workers to reach {gate.Name}",
                () => gate.GetFiles().Length == shards,
                Deadline.Training
            );
            var sent = Array.ConvertAll(nodes, node => node.SentBytes);
            gate.Delete(recursive: true);
            return sent;
        }

        // After the kill, the trial returns to its last checkpoint. That must come after the counted steps, or their bits would be lost.
        Task<SweepDriver> Submit(string workers) =>
            scenario.Submit(
                $$"""
                apiVersion: divco/v1
                kind: Sweep
                metadata: {name: traffic}
                spec:
                  resources: {workers: {{workers}}, dataloader_workers: 0}
                  trial:
                    module: {{Installation.Repository}}/tests/python/traffic_steps.py:main
                    arguments: {folder: {{scenario.Folder}}, inputs: {{Inputs}}, outputs: {{Outputs}} }
                    batch_size: {{2 * shards}}
                    shards: {data: {{shards}} }
                    steps: 20
                    checkpoint: {every: 16}
                """
            );
    }
}
