using System.Collections.Concurrent;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>Manifests that Helm or Kustomize rendered, as text and as typed objects.</summary>
internal sealed class Manifests
{
    /// <summary>Values for a group with 24 GPUs, and one with 6 cores and its own image.</summary>
    public const string TwoGroups =
        "workerGroups.a.replicas=3,workerGroups.b.gpus=0,workerGroups.b.cpus=3,workerGroups.b.image=mine:1";

    private static readonly ConcurrentDictionary<string, Lazy<Task<Manifests>>> _rendered = [];
    private static readonly Lazy<Task<string?>> _skipReason = new(FindSkipReason);

    public Manifests(string yaml)
    {
        Yaml = yaml;

        // Strict loading reports fields that are unknown or appear twice.
        Objects =
        [
            .. KubernetesYaml
                .LoadAllFromString(yaml, CustomResources.Types, strict: true)
                .Cast<IKubernetesObject<V1ObjectMeta>>(),
        ];
        Workloads =
        [
            .. Of<V1Deployment>()
                .Select(it => new Workload(it, it.Spec.Selector, it.Spec.Template, it.Spec.Replicas ?? 1)),
            .. Of<V1StatefulSet>()
                .Select(it => new Workload(it, it.Spec.Selector, it.Spec.Template, it.Spec.Replicas ?? 1)),
        ];
    }

    /// <summary>Names of the folders in deploy/kubernetes/manifests.</summary>
    public static TheoryData<string> All => ["local", "gpu"];

    public string Yaml { get; }

    public IReadOnlyList<IKubernetesObject<V1ObjectMeta>> Objects { get; }

    public IReadOnlyList<Workload> Workloads { get; }

    public IEnumerable<T> Of<T>() => Objects.OfType<T>();

    public Workload Workload(string component) => Workloads.Single(workload => workload.Component == component);

    public Workload Group(string name) => Workloads.Single(it => it.Object.Metadata.Name == $"divco-worker-{name}");

    /// <summary>Renders the chart with the content of a values file.</summary>
    public static async Task<Manifests> RenderValues(string values)
    {
        await SkipIfToolsAreMissing();
        var chart = Source.PathOf("deploy/kubernetes/chart");
        return new Manifests(await Tool.Run("helm", ["template", chart, "--values", "-"], values));
    }

    /// <summary>Renders the chart for the namespace team-a.</summary>
    /// <param name="name">"gpu" for the chart's default values, or "local" for values-local.yaml.</param>
    /// <param name="values">More values, as for helm's option --set.</param>
    /// <exception cref="InvalidOperationException">Helm refuses the values.</exception>
    public static Task<Manifests> Render(string name, params string[] values)
    {
        string[] files = name == "local" ? ["--values", "values-local.yaml"] : [];
        return Run(
            "helm",
            Source.PathOf("deploy/kubernetes/chart"),
            ["template", "divco", ".", "--namespace", "team-a", .. files, .. values.Select(value => $"--set={value}")]
        );
    }

    /// <summary>Renders a user's own kustomization from a folder outside of the repository.</summary>
    /// <param name="kustomization">Content of the kustomization. Its paths are relative to the root of the repository.</param>
    public static async Task<Manifests> Kustomize(string kustomization)
    {
        using var folder = new TemporaryFolder();
        Directory.CreateSymbolicLink(Path.Combine(folder, "deploy"), Source.PathOf("deploy"));
        await File.WriteAllTextAsync(Path.Combine(folder, "kustomization.yaml"), kustomization);
        return await Run("kubectl", folder, ["kustomize", folder]);
    }

    public static async Task SkipIfToolsAreMissing() => Tool.SkipIfMissing(await _skipReason.Value);

    private static async Task<Manifests> Run(string program, string folder, string[] arguments)
    {
        await SkipIfToolsAreMissing();
        return await _rendered
            .GetOrAdd(string.Join(' ', arguments), _ => new Lazy<Task<Manifests>>(async () =>
                new Manifests(await Tool.Run(program, arguments, folder: folder))
            ))
            .Value;
    }

    private static async Task<string?> FindSkipReason()
    {
        try
        {
            await Task.WhenAll(Tool.Run("helm", ["version"]), Tool.Run("kubectl", ["version", "--client"]));
            return null;
        }
        catch (InvalidOperationException e)
        {
            return $"helm or kubectl can't be used: {e.Message}; .ci/run installs them";
        }
    }
}
