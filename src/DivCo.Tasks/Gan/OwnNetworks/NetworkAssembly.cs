using System.Reflection;
using System.Runtime.Loader;
using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;

namespace DivCo.Tasks.Gan;

/// <summary>
/// One build of a user's assembly, with those of its folder that it needs. They are loaded from the very bytes that were hashed, and apart from
/// all other builds.
/// </summary>
internal sealed class NetworkAssembly
{
    private readonly Dictionary<string, AssemblyFile> _files = [];
    private readonly AssemblyFile _main;
    private readonly Lazy<Assembly> _loaded;

    /// <param name="folder">The assemblies that it may need.</param>
    public NetworkAssembly(AssemblyFile main, List<AssemblyFile> folder)
    {
        _main = main;
        _loaded = new(() => new Context(_files).LoadFromAssemblyName(new() { Name = main.Name }));
        Include(main);
        var lines = _files.Values.Select(file => $"{Hash(file.Image)}  {file.Name}\n").Order(StringComparer.Ordinal);
        Build = UploadName.Join(main.Name, Hash(Encoding.UTF8.GetBytes(string.Concat(lines))));

        void Include(AssemblyFile file)
        {
            if (_files.TryAdd(file.Name, file))
            {
                folder.FindAll(other => file.References.Contains(other.Name)).ForEach(Include);
            }
        }
    }

    /// <summary>The value of <c>model.assembly</c>: the name, and a hash of all the assemblies.</summary>
    public string Build { get; }

    /// <summary>Loads the classes that a name may mean.</summary>
    /// <remarks>It throws whatever .NET throws if it can't load one, such as a <see cref="FileNotFoundException"/> for a missing dependency.</remarks>
    public List<Type> Load(string name) =>
        _main.Match(name).ConvertAll(full => _loaded.Value.GetType(full, throwOnError: true)!);

    private static string Hash(byte[] bytes) => Convert.ToHexStringLower(SHA256.HashData(bytes));

    private sealed class Context(Dictionary<string, AssemblyFile> files) : AssemblyLoadContext("networks")
    {
        protected override Assembly? Load(AssemblyName assemblyName) =>
            files.TryGetValue(assemblyName.Name!, out var file) ? FindInRuntime(assemblyName) ?? Load(file) : null;

        /// <summary>Returns this process's copy of a part of .NET, whose types TorchSharp also uses. Null for packages that it lacks.</summary>
        private static Assembly? FindInRuntime(AssemblyName name)
        {
            try
            {
                return name.Name!.Split('.')[0] == "System" ? Default.LoadFromAssemblyName(name) : null;
            }
            catch (IOException)
            {
                return null;
            }
        }

        private Assembly Load(AssemblyFile file) =>
            LoadFromStream(new MemoryStream(file.Image), file.Symbols is null ? null : new MemoryStream(file.Symbols));
    }
}
