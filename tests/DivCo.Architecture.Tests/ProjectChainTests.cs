using System.Reflection;
using System.Text.RegularExpressions;
using System.Xml.Linq;

namespace DivCo.Architecture.Tests;

/// <summary>The references between projects, and their picture in ARCHITECTURE.md.</summary>
public sealed partial class ProjectChainTests
{
    private static readonly Dictionary<string, string[]> _references = new()
    {
        ["Api"] = [],
        ["Collectives"] = [],
        ["Losses"] = [],
        ["Formats"] = ["Api"],
        ["Client"] = ["Api", "Formats"],
        ["Platform"] = ["Formats"],
        ["Sweeps"] = ["Formats"],
        ["Images"] = ["Sweeps"],
        ["Submit"] = ["Client", "Images"],
        ["Board"] = ["Sweeps"],
        ["Engine"] = ["Collectives", "Platform", "Sweeps"],
        ["Children"] = ["Engine"],
        ["Tasks"] = ["Children", "Images", "Losses"],
        ["Loops"] = ["Children"],
        ["Workers"] = ["Loops", "Tasks"],
        ["Cluster"] = ["Board", "Workers"],
        ["Cli"] = ["Cluster", "Submit"],
    };

    private static IEnumerable<string> Arrows =>
        _references.SelectMany(project => project.Value.Select(used => $"{project.Key} --> {used}")).Order();

    [Fact]
    public void The_projects_have_exactly_these_references()
    {
        var arrows =
            from file in Directory.GetFiles(Repository.PathOf("src"), "*.csproj", SearchOption.AllDirectories)
            from reference in XDocument.Load(file).Descendants("ProjectReference")
            select $"{NameProject(file)} --> {NameProject(reference.Attribute("Include")!.Value)}";
        Assert.Equal(Arrows, arrows.Order());
    }

    [Fact]
    public void The_picture_shows_these_references()
    {
        var page = File.ReadAllText(Repository.PathOf("ARCHITECTURE.md"));
        var picture = page[page.IndexOf("## The projects", StringComparison.Ordinal)..].Split("```")[1];
        Assert.Equal(Arrows, Arrow().Matches(picture).Select(arrow => arrow.Value).Order());
    }

    [Fact]
    public void The_losses_need_only_TorchSharp()
    {
        var names = Assembly.Load("DivCo.Losses").GetReferencedAssemblies().Select(reference => reference.Name!);
        Assert.Equal(["TorchSharp"], names.Where(name => !name.StartsWith("System.", StringComparison.Ordinal)));
    }

    [Fact]
    public void Only_the_tasks_and_the_losses_use_TorchSharp()
    {
        var users =
            from project in ProductAssemblies.All
            where project.GetReferencedAssemblies().Any(reference => reference.Name == "TorchSharp")
            select project.GetName().Name;
        Assert.Equal(["DivCo.Losses", "DivCo.Tasks"], users.Order());
    }

    [Theory]
    [InlineData("DivCo.Tasks")]
    [InlineData("DivCo.Loops")]
    public void Only_the_workers_use_a_half(string half)
    {
        var users =
            from project in ProductAssemblies.All
            where project.GetReferencedAssemblies().Any(reference => reference.Name == half)
            select project.GetName().Name;
        Assert.Equal(["DivCo.Workers"], users);
    }

    private static string NameProject(string file) => Path.GetFileNameWithoutExtension(file)["DivCo.".Length..];

    [GeneratedRegex(@"\w+ --> \w+")]
    private static partial Regex Arrow();
}
