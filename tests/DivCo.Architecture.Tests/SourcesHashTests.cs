using System.Text.Json.Nodes;

namespace DivCo.Architecture.Tests;

public sealed class SourcesHashTests
{
    /// <summary>Without the hash, servers would only compare a number that many builds share.</summary>
    [Fact]
    public void The_build_gives_the_program_the_hash_of_its_sources()
    {
        var config = JsonNode.Parse(File.ReadAllText(Repository.PathOf("artifacts/divco/divco.runtimeconfig.json")))!;
        Assert.Matches(
            @"\+sources\.[0-9a-f]{10}$",
            $"{config["runtimeOptions"]!["configProperties"]!["DivCo.Version"]}"
        );
    }
}
