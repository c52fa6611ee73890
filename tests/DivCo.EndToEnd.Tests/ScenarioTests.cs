using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests;

public sealed class ScenarioTests
{
    /// <summary>Redis forks to rewrite its file. The child would go on writing while the scenario deletes its folder.</summary>
    [Fact]
    public async Task No_child_of_Redis_outlives_its_scenario()
    {
        Redis.SkipIfMissing();
        int child;
        await using (var scenario = new Scenario())
        {
            var redis = await Redis.Start(scenario, "--rdb-key-save-delay", "60000000"); // microseconds
            await redis.Execute("SET key value");
            await redis.Execute("BGREWRITEAOF");
            var file = await Deadline.Until("the child to write", () =>
                Task.FromResult(Directory.GetFiles(scenario.Folder, "temp-rewriteaof-*.aof").FirstOrDefault())
            );
            child = int.Parse(Path.GetFileNameWithoutExtension(file).Split('-')[^1], null);
            Assert.True(File.Exists($"/proc/{child}/fd/1"));
        }

        Assert.False(File.Exists($"/proc/{child}/fd/1"), $"process {child} still has open files");
    }
}
