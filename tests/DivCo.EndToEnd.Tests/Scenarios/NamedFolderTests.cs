namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Commands with <c>--results</c>, which act on that very folder.</summary>
[Trait("speed", "long")]
public sealed class NamedFolderTests
{
    private static readonly string _spec = Specs.Tiny(steps: 2, workers: 1);

    [Fact]
    public async Task Deleting_from_a_copy_keeps_the_original_that_a_server_uses()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        var server = await scenario.Server("north");
        await Train(scenario);
        var address = $"{server.Address}";

        // The copy has everything that could lead to the server: its records, its process id and, as after divco run, its address.
        var run = Directory.CreateDirectory(Path.Combine(scenario.Results, ".divco", "run", "a")).FullName;
        File.WriteAllText(Path.Combine(run, "note"), """{"Pid": 1, "Host": "north", "Sweep": "trained"}""");
        File.Copy(Path.Combine(scenario.Folder, "north.ready"), Path.Combine(run, "north.json"));
        await scenario.Start("cp", "/bin/cp", ["-a", "results", "copy"]).WaitForExit();

        (await scenario.Run("delete", "trained", "--yes", "--results", "copy", "--server", address)).MustEndWith(2);
        (await scenario.Run("delete", "trained", "--yes", "--results", "typo")).MustEndWith(3);
        (await scenario.Run("delete", "trained", "--yes", "--results", "copy")).MustSucceed();
        Assert.Equal((true, false), (HasSweep("results"), HasSweep("copy")));
        (await scenario.Run("get", "trained", "--results", "copy")).MustEndWith(3);

        Directory.CreateSymbolicLink(Path.Combine(scenario.Folder, "link"), scenario.Results);
        (await scenario.Run("delete", "trained", "--yes", "--results", "link", "--server", address)).MustSucceed();
        Assert.False(HasSweep("results"));
        Assert.Equal([".divco"], Directory.GetFileSystemEntries(scenario.Results).Select(Path.GetFileName));

        bool HasSweep(string folder) => Directory.Exists(Path.Combine(scenario.Folder, folder, "trained"));
    }

    [Fact]
    public async Task On_a_full_disk_a_server_says_why_it_cannot_start_and_delete_frees_the_space()
    {
        await using var scenario = new Scenario { ServersFindRecords = true };
        using var disk = SmallDisk.Mount(scenario.Results);
        var server = await scenario.Server("north");
        await Train(scenario);
        await server.Stop();
        disk.Fill();

        server.Begin();
        Assert.Equal(2, await server.Process.WaitForExit());
        Assert.Contains("divco delete", server.Process.Errors.Text);
        Assert.DoesNotContain("   at ", server.Process.Errors.Text);

        disk.Fill();
        (await scenario.Run("delete", "trained", "--yes", "--results", scenario.Results)).MustSucceed();
        Assert.False(Directory.Exists(Path.Combine(scenario.Results, "trained")));
        await server.Start();
        (await scenario.Run("get", "trained")).MustEndWith(3);
    }

    private static async Task Train(Scenario scenario)
    {
        await (await scenario.Submit(_spec, "--id", "trained")).WaitForSuccess();
        await Deadline.Until("the sweep's summary", () =>
            File.Exists(Path.Combine(scenario.Results, "trained", "sweep.json"))
        );
    }
}
