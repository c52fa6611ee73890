using DivCo.Tasks.Gan;
using Mono.Cecil;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests which assemblies of the folder a user's networks get.</summary>
[Collection(nameof(OwnTrials))]
public sealed class NetworkFolderTests : IDisposable
{
    private readonly string? _before = Environment.GetEnvironmentVariable(NetworkFolder.Variable);
    private readonly TemporaryFolder _folder = new();

    public NetworkFolderTests() => Environment.SetEnvironmentVariable(NetworkFolder.Variable, _folder);

    [Theory]
    [InlineData("Blocks")]
    [InlineData("TorchSharp.Blocks")]
    [InlineData("System.Blocks")]
    public void A_dependency_of_any_name_is_loaded_and_counts_in_the_hash(string dependency)
    {
        Write("Team", "Net", dependency, "Block");
        Write(dependency, "Block", "System.Runtime", nameof(Object));
        var first = Open();
        Assert.Equal(dependency, first.Load("Net").Single().BaseType!.Assembly.GetName().Name);

        Write(dependency, "Block", "System.Runtime", nameof(Exception));
        Assert.NotEqual(first.Build, Open().Build);
    }

    [Fact]
    public void The_runtime_of_a_self_contained_program_is_not_loaded()
    {
        Write("Team", "Net", "System.Runtime", nameof(Exception));
        Write("System.Runtime", nameof(Exception), "System.Private.CoreLib", nameof(Object));
        Assert.Equal(typeof(Exception), Open().Load("Net").Single().BaseType);
    }

    public void Dispose()
    {
        Environment.SetEnvironmentVariable(NetworkFolder.Variable, _before);
        _folder.Dispose();
    }

    private static NetworkAssembly Open() => NetworkFolder.Open(build: null, [("model.generator", "Net")]);

    /// <summary>Writes an assembly that references TorchSharp, and has one empty class in the namespace System.</summary>
    private void Write(string name, string type, string baseAssembly, string baseType)
    {
        using var assembly = AssemblyDefinition.CreateAssembly(new(name, new(1, 0)), name, ModuleKind.Dll);
        var module = assembly.MainModule;
        var reference = new AssemblyNameReference(baseAssembly, new(1, 0));
        module.AssemblyReferences.Add(reference);
        module.AssemblyReferences.Add(new(nameof(TorchSharp), new(0, 1)));
        module.Types.Add(new("System", type, TypeAttributes.Public, new("System", baseType, module, reference)));
        assembly.Write(Path.Combine(_folder, $"{name}.dll"));
    }
}
