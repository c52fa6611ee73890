using ArchUnitNET.Domain;
using static ArchUnitNET.Fluent.ArchRuleDefinition;
using Assembly = System.Reflection.Assembly;

namespace DivCo.Architecture.Tests;

/// <summary>Tests that projects don't use libraries outside their purpose: for example, training code serves no requests.</summary>
public sealed class VocabularyTests
{
    private const string Grains = @"^Orleans(\..+)?$";
    private const string Web = @"^Microsoft\.AspNetCore(\..+)?$";
    private const string Calls = @"^Grpc(\..+)?$";
    private const string TensorMaths = @"^System\.Numerics\.Tensors$";

    [Theory]
    [InlineData("DivCo.Engine", Web)]
    [InlineData("DivCo.Engine", Calls)]
    [InlineData("DivCo.Children", Web)]
    [InlineData("DivCo.Children", Calls)]
    [InlineData("DivCo.Tasks", Web)]
    [InlineData("DivCo.Tasks", Calls)]
    [InlineData("DivCo.Loops", Web)]
    [InlineData("DivCo.Loops", Calls)]
    [InlineData("DivCo.Workers", Grains)]
    [InlineData("DivCo.Workers", Web)]
    [InlineData("DivCo.Workers", Calls)]
    [InlineData("DivCo.Cluster", TensorMaths)]
    [InlineData("DivCo.Client", Web)]
    [InlineData("divco", Grains)]
    [InlineData("divco", Web)]
    public void A_project_does_not_depend_on(string project, string namespaces)
    {
        Assert.Empty(Mentions(project, namespaces));
    }

    [Fact]
    public void The_server_does_not_add_up_gradients_itself()
    {
        string[] reduction = ["DivCo.Collectives.Shards.TreeNode", "DivCo.Collectives.Shards.ReductionTree`1"];
        var users = TypesOf("DivCo.Cluster")
            .Where(type => type.Dependencies.Any(d => reduction.Contains(d.Target.FullName)));
        Assert.Empty(users.Select(type => type.FullName));
    }

    [Theory]
    [InlineData("DivCo.Cluster", Grains)]
    [InlineData("DivCo.Collectives", TensorMaths)]
    [InlineData("DivCo.Collectives", Web)]
    [InlineData("DivCo.Client", Calls)]
    public void Existing_dependencies_are_found(string project, string namespaces) =>
        Assert.NotEmpty(Mentions(project, namespaces));

    private static IEnumerable<string> Mentions(string project, string namespaces)
    {
        var forbidden = Types(includeReferenced: true).That().ResideInNamespaceMatching(namespaces);
        var rule = Types()
            .That()
            .ResideInAssembly(Assembly.Load(project))
            .Should()
            .NotDependOnAny(forbidden)
            .WithoutRequiringPositiveResults();
        return rule.Evaluate(ProductAssemblies.Compiled)
            .Where(result => !result.Passed)
            .Select(result => result.Description);
    }

    private static IEnumerable<IType> TypesOf(string project) =>
        Types().That().ResideInAssembly(Assembly.Load(project)).GetObjects(ProductAssemblies.Compiled);
}
