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
        Assert.Equal(Enumerable.Range(1, 30).Select(i => 2 * i), new LossReports(scenario.Results, "by-hand").Steps);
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
