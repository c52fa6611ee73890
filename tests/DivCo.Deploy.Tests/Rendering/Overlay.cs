using System.Collections.Concurrent;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>An overlay rendered by kubectl, as text and as typed objects.</summary>
internal sealed class Overlay
{
    private static readonly ConcurrentDictionary<(string, string), Lazy<Task<Overlay>>> _rendered = [];

    public Overlay(string yaml)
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

    /// <summary>Names of all overlays. The last one is the overlay 'local' with the component 'monitoring'.</summary>
    public static TheoryData<string> All => ["local", "gpu", "elastic", "kueue", "local+monitoring"];

    public string Yaml { get; }

    public IReadOnlyList<IKubernetesObject<V1ObjectMeta>> Objects { get; }

    public IReadOnlyList<Workload> Workloads { get; }

    public IEnumerable<T> Of<T>() => Objects.OfType<T>();

    public Workload Workload(string component) => Workloads.Single(workload => workload.Component == component);

    /// <param name="name">Name of an overlay, optionally followed by a plus sign and the name of a component.</param>
    /// <param name="setting">Additional line of the kustomization. Used only if the name includes a component.</param>
    public static async Task<Overlay> Render(string name, string setting = "")
    {
        await Kubectl.SkipIfMissing();
        return await _rendered
            .GetOrAdd((name, setting), _ => new Lazy<Task<Overlay>>(() => RenderNow(name, setting)))
            .Value;
    }

    private static async Task<Overlay> RenderNow(string name, string setting)
    {
        if (name.Split('+') is not [var overlay, var component])
        {
            return new Overlay(await Kubectl.Kustomize(Source.PathOf($"deploy/kubernetes/overlays/{name}")));
        }

        return await RenderOwn(
            $"resources: [deploy/kubernetes/overlays/{overlay}]\ncomponents: [deploy/kubernetes/components/{component}]\n{setting}\n"
        );
    }

    /// <summary>Renders a user's own kustomization from a folder outside of the repository.</summary>
    /// <param name="kustomization">Content of the kustomization. Its paths are relative to the root of the repository.</param>
    public static async Task<Overlay> RenderOwn(string kustomization)
    {
        await Kubectl.SkipIfMissing();
        var folder = Directory.CreateTempSubdirectory("divco-overlay-").FullName;
        try
        {
            await File.WriteAllTextAsync(
                Path.Combine(folder, "kustomization.yaml"),
                kustomization.Replace(
                    "deploy/kubernetes",
                    Path.GetRelativePath(folder, Source.PathOf("deploy/kubernetes")),
                    StringComparison.Ordinal
                )
            );
            return new Overlay(await Kubectl.Kustomize(folder));
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }
    }
}
