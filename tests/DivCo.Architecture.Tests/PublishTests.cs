using System.Text.Json;

namespace DivCo.Architecture.Tests;

/// <summary>The output of <c>dotnet publish</c>, which fails with NETSDK1152 if two files have the same target path.</summary>
[Trait("speed", "slow")]
public sealed class PublishTests
{
    [Fact]
    public async Task The_program_can_be_published_without_duplicate_files()
    {
        var (exitCode, output) = await Msbuild.Run(
            Repository.PathOf("src/DivCo.Cli/DivCo.Cli.csproj"),
            "-t:ComputeResolvedFilesToPublishList",
            "-getItem:ResolvedFileToPublish",
            "-p:RuntimeIdentifier=linux-x64",
            "-p:Configuration=Release",
            "-p:NoBuild=true"
        );
        Assert.True(exitCode == 0, output);
        using var json = JsonDocument.Parse(output);
        var places = json
            .RootElement.GetProperty("Items")
            .GetProperty("ResolvedFileToPublish")
            .EnumerateArray()
            .Select(file => file.GetProperty("RelativePath").GetString()!)
            .ToList();
        Assert.Contains("libLibTorchSharp.so", places);
        Assert.Equal(places.Distinct().Order(), places.Order());
    }
}
