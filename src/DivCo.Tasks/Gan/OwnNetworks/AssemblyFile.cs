using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;

namespace DivCo.Tasks.Gan;

/// <summary>The bytes of an assembly, and the names in its metadata. Reading them runs none of its code.</summary>
/// <param name="Symbols">The content of its .pdb, which gives stack traces their lines. Null if it has none.</param>
/// <param name="Classes">The full names of its types, except nested ones.</param>
internal sealed record AssemblyFile(
    string Name,
    byte[] Image,
    byte[]? Symbols,
    IReadOnlyList<string> References,
    IReadOnlyList<string> Classes
)
{
    /// <summary>Reads a file. Null if it's no assembly.</summary>
    public static AssemblyFile? Read(string path)
    {
        var image = File.ReadAllBytes(path);
        var symbols = Path.ChangeExtension(path, ".pdb");
        try
        {
            using var file = new PEReader(new MemoryStream(image));
            if (!file.HasMetadata || file.GetMetadataReader() is not { IsAssembly: true } metadata)
            {
                return null;
            }

            var references = metadata.AssemblyReferences.Select(metadata.GetAssemblyReference);
            var classes =
                from type in metadata.TypeDefinitions.Select(metadata.GetTypeDefinition)
                where !type.IsNested
                select $"{metadata.GetString(type.Namespace)}.{metadata.GetString(type.Name)}".TrimStart('.');
            return new(
                metadata.GetString(metadata.GetAssemblyDefinition().Name),
                image,
                File.Exists(symbols) ? File.ReadAllBytes(symbols) : null,
                [.. references.Select(reference => metadata.GetString(reference.Name))],
                [.. classes]
            );
        }
        catch (BadImageFormatException)
        {
            return null;
        }
    }

    /// <summary>Returns the full names of the classes that a name may mean: itself, or else those with this name in any namespace.</summary>
    public List<string> Match(string name) =>
        Classes.Contains(name)
            ? [name]
            : [.. Classes.Where(full => full.EndsWith($".{name}", StringComparison.Ordinal))];
}
