namespace DivCo.EndToEnd.Tests.Scenarios;

public sealed class DamagedCheckpointTests
{
    [Fact]
    public async Task A_killed_sweep_continues_by_itself_and_skips_a_damaged_checkpoint()
    {
        await using var scenario = new Scenario();
        var undisturbed = await BaselineRun.Short.Hashes();
        var server = await scenario.Server("only", devices: 2);
        var sweep = await scenario.Submit(BaselineRun.Short.Spec, "--id", "by-hand");
        await sweep.WaitForCheckpoint(step: 20);
        var newest = (await sweep.ListCheckpoints())[^1];
        await server.Kill();

        // Flip one bit in the newest checkpoint that the API listed, and in any checkpoint written since then.
        foreach (
            var folder in Directory
                .GetDirectories(Path.GetDirectoryName(newest.Path)!, "step-*")
                .Where(folder => string.CompareOrdinal(folder, newest.Path) >= 0)
        )
        {
            var file = Path.Combine(folder, "weights.safetensors");
            var bytes = await File.ReadAllBytesAsync(file, TestContext.Current.CancellationToken);
            bytes[^1] ^= 1;
            await File.WriteAllBytesAsync(file, bytes, TestContext.Current.CancellationToken);
        }

        await server.Start();
        Assert.Equal(undisturbed, Hashes.From(await sweep.WaitForSuccess()));
        var reports = new LossReports(scenario.Results, "by-hand").All;
        Assert.Equal(Enumerable.Range(1, 30).Select(i => 2 * i), reports.Select(report => report.Step));
        var repeated = reports.Single(report => report.Step == newest.Step);
        Assert.True(repeated.Epoch > reports[0].Epoch, "the report of a lost step has stayed");
        Assert.Contains($"{newest.Name} is not used", server.Process.Errors.Text, StringComparison.Ordinal);

        // Every listed checkpoint exists and is complete, and there are no others.
        var listed = await sweep.ListCheckpoints();
        await Deadline.Until(
            "the folders of the listed checkpoints alone",
            () =>
                CheckpointFiles.Names(scenario, "by-hand").SequenceEqual(listed.Select(checkpoint => checkpoint.Name)),
            instead: () =>
                $"Listed: {string.Join(' ', listed.Select(checkpoint => checkpoint.Name))}; there: {string.Join(' ', CheckpointFiles.Names(scenario, "by-hand"))}"
        );
        Assert.Equal(3, listed.Count);
        Assert.All(listed, checkpoint => CheckpointFiles.MustVerify(checkpoint.Path));
    }
}
