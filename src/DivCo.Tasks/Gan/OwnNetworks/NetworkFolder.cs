using System.Collections.Concurrent;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The folder with the assemblies of the user's own networks, which whoever starts the process names with <c>--networks</c>. No other assembly is ever
/// loaded: a sweep only chooses among the modules that are here.
/// </summary>
public static class NetworkFolder
{
    /// <summary>The variable with the folder's path. The option sets it, so that the processes which a command starts have the folder too.</summary>
    public const string Variable = "DIVCO_NETWORKS";

    private const string TorchSharp = nameof(TorchSharp);

    /// <summary>The builds that this process has read. It keeps them, so a sweep goes on with its own while the folder changes.</summary>
    private static readonly ConcurrentDictionary<string, NetworkAssembly> _builds = [];

    /// <summary>True if this process has a folder.</summary>
    public static bool IsNamed => Root is not null;

    private static string? Root => Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } path ? path : null;

    /// <summary>Returns why this process can't run a trial's own networks. Null if it can, or if the trial has none.</summary>
    public static string? FindLack(ModelConfig model)
    {
        try
        {
            _ = (model.Generator ?? model.Discriminator) is null ? null : Open(model);
            return null;
        }
        catch (TrainingConfigException e)
        {
            return e.Message;
        }
    }

    /// <summary>Returns the assembly of a trial that has own networks.</summary>
    /// <exception cref="TrainingConfigException">This process doesn't have it.</exception>
    internal static NetworkAssembly Open(ModelConfig model)
    {
        var classes =
            from role in NetworkRole.All
            let name = role.FindClass(model)
            where name is not null
            select (role.Path, name);
        return Open(model.Assembly, [.. classes]);
    }

    /// <summary>Returns the assembly that has some classes.</summary>
    /// <param name="build">A value of <c>model.assembly</c>. Null for the build that the folder has now.</param>
    /// <param name="classes">At least one name, each with its field.</param>
    /// <exception cref="TrainingConfigException">The folder lacks a class, or has another build.</exception>
    internal static NetworkAssembly Open(string? build, IReadOnlyList<(string Path, string Name)> classes)
    {
        if (build is not null && _builds.TryGetValue(build, out var known))
        {
            return known;
        }

        var files = ReadFiles(classes[0]);
        var current = new NetworkAssembly(ChooseFile(files, classes), files);
        return build is null || build == current.Build
            ? _builds.GetOrAdd(current.Build, current)
            : throw new TrainingConfigException(
                $"trial.{OwnNetworkFields.Assembly}: needs {build}, but {Root} on {Environment.MachineName} has the build {UploadName.Split(current.Build).Sha256}; "
                    + "restore the earlier build there, or start a new sweep, whose start_from can take over the weights."
            );
    }

    /// <summary>Reads the folder's assemblies, except TorchSharp. The networks must use the one of this process.</summary>
    private static List<AssemblyFile> ReadFiles((string Path, string Name) wanted)
    {
        var root = Root
            ?? throw Refuse(
                wanted.Path,
                $"{wanted.Name} is a class of your own, but divco on {Environment.MachineName} has no folder of networks; "
                    + $"start it with --networks FOLDER, or set {Variable}. Networks in Python need a loop: see docs/from-a-loop.md"
            );
        try
        {
            var paths = Directory.GetFiles(root, "*.dll").Where(path => Path.GetFileName(path) != $"{TorchSharp}.dll");
            return [.. paths.Order(StringComparer.Ordinal).Select(AssemblyFile.Read).OfType<AssemblyFile>()];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw Refuse(
                wanted.Path,
                $"can't read the folder of networks on {Environment.MachineName}: {e.Message.TrimEnd('.')}"
            );
        }
    }

    private static AssemblyFile ChooseFile(List<AssemblyFile> files, IReadOnlyList<(string Path, string Name)> classes)
    {
        var candidates = files.FindAll(file => file.References.Contains(TorchSharp));
        foreach (var (path, name) in classes.Where(one => !candidates.Exists(file => file.Match(one.Name).Count > 0)))
        {
            var similar = candidates
                .SelectMany(file => file.Classes)
                .Select(full => name.Contains('.') ? full : full.Split('.')[^1]);
            var advice =
                candidates.Count == 0
                    ? "; put the .dll of your project directly into that folder"
                    : NearestKey.Suggest(name, similar);
            throw Refuse(path, $"no assembly in {Root} on {Environment.MachineName} has a class {name}{advice}");
        }

        var names = CountText.List([.. classes.Select(one => one.Name)]);
        return candidates.FindAll(file => classes.All(one => file.Match(one.Name).Count > 0)) switch
        {
            [var only] => only,
            [] => throw Refuse(classes[0].Path, $"{names} are in different assemblies; move them into one project"),
            var several => throw Refuse(
                classes[0].Path,
                $"{CountText.List(several.ConvertAll(file => file.Name))} all have {names}; add the namespace, or keep one assembly in {Root}"
            ),
        };
    }

    private static TrainingConfigException Refuse(string path, string reason) => new($"trial.{path}: {reason}.");
}
