using ArchUnitNET.Domain;

namespace DivCo.Architecture.Tests;

/// <summary>
/// The order of each project's folders, listed from top to bottom. Code in a folder may only
/// use folders on lower lines, not those on the same line or above. Subfolders belong to their parent.
/// </summary>
public sealed class FolderOrderTests
{
    private static readonly Dictionary<string, string[]> Folders = new()
    {
        ["DivCo.Sweeps"] = ["Settings", "Search", ""],
        ["DivCo.Collectives"] = ["", "Exchange", "Shards"],
        ["DivCo.Engine"] = ["Training", "Checkpoints", "Diagnosis Inputs Pictures", "RandomNumbers"],
        ["DivCo.Tasks"] = ["Gan", "Torch", "Evaluation Kernels", "Pictures", "Sampling", "Data"],
        ["DivCo.Cluster"] =
        [
            "Server",
            "Sweeps",
            "Results",
            "Trials",
            "Devices",
            "Options",
            "",
            "Storage",
            "Supervision",
        ],
        ["DivCo.Cli"] = ["", "Commands", "Verification", "LocalCluster Spec", "Connection", "Options", "Output"],
        ["DivCo.Board"] = ["", "Pages"],
    };

    [Theory]
    [InlineData("DivCo.Sweeps")]
    [InlineData("DivCo.Collectives")]
    [InlineData("DivCo.Engine")]
    [InlineData("DivCo.Tasks")]
    [InlineData("DivCo.Cluster")]
    [InlineData("DivCo.Board")]
    [InlineData("DivCo.Cli")]
    public void A_folder_uses_only_folders_below_it(string project)
    {
        var faults =
            from type in ProductAssemblies.Compiled.Types
            let user = FolderOf(type, project)
            where user is not null
            from dependency in type.Dependencies
            where dependency.Target is not GenericParameter
            let used = FolderOf(dependency.Target, project)
            where used is not null && used != user && LineOf(project, used) <= LineOf(project, user)
            select $"{user}/{Name(type)} uses {used}/{Name(dependency.Target)}";
        var found = faults.Distinct().Order(StringComparer.Ordinal).ToList();
        Assert.True(found.Count == 0, string.Join(Environment.NewLine, found));
    }

    private static string? FolderOf(IType type, string project)
    {
        var typeNamespace = type.Namespace?.FullName;
        if (
            typeNamespace is null
            || (typeNamespace != project && !typeNamespace.StartsWith(project + ".", StringComparison.Ordinal))
        )
        {
            return null;
        }

        var folders = typeNamespace[project.Length..].TrimStart('.').Split('.');
        var isGenerated = folders[^1] == "V1";
        return isGenerated ? null : folders[0];
    }

    private static int LineOf(string project, string folder)
    {
        var line = Array.FindIndex(Folders[project], folders => folders.Split(' ').Contains(folder));
        return line >= 0
            ? line
            : throw new InvalidOperationException(
                $"{project} has a folder '{folder}' that isn't in {nameof(FolderOrderTests)}; add it there"
            );
    }

    private static string Name(IType type) => type.FullName.Split('+', '`', ':')[0].Split('.')[^1];
}
