using System.Text;
using System.Text.RegularExpressions;
using DivCo.Deploy.Tests.Rendering;
using DivCo.EndToEnd.Tests.Processes;
using k8s.Models;

namespace DivCo.Deploy.Tests.Containers;

/// <summary>A pod from the rendered manifests, run as a local process.</summary>
internal sealed partial record Pod(Cluster Cluster, Overlay Overlay, Workload Workload, int Ordinal, string Address)
{
    public string Name => Workload.PodName(Ordinal);

    private string Root => Path.Combine(Cluster.Folder, Name);

    private V1Container Container => Workload.Container;

    /// <summary>Returns the local path of a file in the container.</summary>
    public string PathOf(string file) => Here(file);

    /// <summary>Creates a folder for every volume, with the files that Kubernetes would mount there.</summary>
    public async Task Mount(IReadOnlyDictionary<string, IDictionary<string, byte[]>> secrets)
    {
        foreach (var mount in Container.VolumeMounts)
        {
            Directory.CreateDirectory(FolderOf(mount));
            foreach (
                var (path, content) in Files(
                    Workload.Pod.Volumes.SingleOrDefault(volume => volume.Name == mount.Name),
                    secrets
                )
            )
            {
                await File.WriteAllBytesAsync(Path.Combine(FolderOf(mount), path), content);
            }
        }
    }

    /// <summary>Settings of malloc that every server needs, as lines such as <c>MALLOC_ARENA_MAX=1</c>.</summary>
    public static IReadOnlyList<string> AllocatorSettings { get; } =
        File.ReadAllLines(Source.PathOf("src/DivCo.Protocol/malloc.env"));

    /// <summary>
    /// Starts the container's command with additional arguments. The process doesn't
    /// inherit the allocator's settings from the tests, just as a container wouldn't.
    /// </summary>
    public DivcoProcess Start(params string[] more) =>
        Cluster.Start(
            Name,
            "/usr/bin/env",
            [
                .. AllocatorSettings.SelectMany(line => new[] { "-u", line.Split('=')[0] }),
                .. Container.Command.Concat(Container.Args).Select(Expand).Select(Here),
                .. more,
            ],
            Environment().ToDictionary(variable => variable.Key, variable => Here(variable.Value))
        );

    /// <summary>Runs the command of an exec probe, or requests the path of an HTTP probe.</summary>
    /// <returns>Null if the probe succeeds. Otherwise the status or error message.</returns>
    public async Task<string?> Probe(V1Probe probe)
    {
        try
        {
            if (probe.Exec is { } exec)
            {
                await Tool.Run(exec.Command[0], exec.Command.Skip(1).Select(Here));
                return null;
            }

            using var client = new HttpClient();
            using var answer = await client.GetAsync(
                $"http://{Address}:{Workload.PortOf(probe.HttpGet.Port.Value)}{probe.HttpGet.Path}",
                TestContext.Current.CancellationToken
            );
            return answer.IsSuccessStatusCode ? null : $"{answer.StatusCode}";
        }
        catch (Exception e) when (e is HttpRequestException or InvalidOperationException)
        {
            return e.Message;
        }
    }

    private Dictionary<string, string> Environment()
    {
        Dictionary<string, string> known = [];
        foreach (var variable in Container.Env)
        {
            known[variable.Name] = variable.ValueFrom?.FieldRef.FieldPath switch
            {
                null => Expand(variable.Value, known),
                "status.podIP" => Address,
                "metadata.name" => Name,
                var path => throw new NotSupportedException($"the field {path} isn't supported here"),
            };
        }

        return known;
    }

    private string Expand(string text) => Expand(text, Environment());

    /// <summary>
    /// Replaces references to variables as the kubelet does. References to variables that aren't defined before this one stay as they are.
    /// </summary>
    private static string Expand(string text, Dictionary<string, string> known) =>
        Reference().Replace(text, reference => known.GetValueOrDefault(reference.Groups[1].Value, reference.Value));

    /// <summary>Replaces mount paths with local folders, and names of Services with addresses.</summary>
    private string Here(string text)
    {
        // Replace everything in one pass, so that replaced text isn't replaced again.
        var paths = Container.VolumeMounts.ToDictionary(mount => mount.MountPath, FolderOf);
        paths["/app/divco"] = Installation.Divco;
        paths["divco-redis"] = paths["divco-redis-0"] = Cluster.AddressOf("redis");
        var pattern =
            $"(?<![A-Za-z0-9_.-])({string.Join('|', paths.Keys.OrderByDescending(path => path.Length).Select(Regex.Escape))})(?![A-Za-z0-9_.-])";
        return Regex.Replace(text, pattern, path => paths[path.Value]);
    }

    /// <summary>Returns the local folder of a mount. Pods with the same volume claim share a folder.</summary>
    private string FolderOf(V1VolumeMount mount) =>
        Workload.Pod.Volumes.SingleOrDefault(volume => volume.Name == mount.Name)?.PersistentVolumeClaim is { } claim
            ? Path.Combine(Cluster.Folder, claim.ClaimName)
            : Path.Combine(Root, mount.MountPath.TrimStart('/'));

    private IEnumerable<(string Path, byte[] Content)> Files(
        V1Volume? volume,
        IReadOnlyDictionary<string, IDictionary<string, byte[]>> secrets
    )
    {
        if (volume?.ConfigMap is { } map)
        {
            return Overlay
                .Of<V1ConfigMap>()
                .Single(it => it.Metadata.Name == map.Name)
                .Data.Select(file => (file.Key, Encoding.UTF8.GetBytes(Here(file.Value))));
        }

        return volume?.Secret is { } secret
            ? secret.Items.Select(item => (item.Path, secrets[secret.SecretName][item.Key]))
            : (volume?.Projected?.Sources ?? []).SelectMany(source =>
                source.Secret.Items.Select(item => (item.Path, secrets[source.Secret.Name][item.Key]))
            );
    }

    [GeneratedRegex(@"\$\(([A-Za-z_][A-Za-z0-9_]*)\)")]
    private static partial Regex Reference();
}
