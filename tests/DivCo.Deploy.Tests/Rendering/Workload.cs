using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>Common parts of a Deployment and a StatefulSet.</summary>
internal sealed record Workload(
    IKubernetesObject<V1ObjectMeta> Object,
    V1LabelSelector Selector,
    V1PodTemplateSpec Template,
    int Replicas
)
{
    public string Component => Object.Metadata.Labels["app.kubernetes.io/component"];

    public V1PodSpec Pod => Template.Spec;

    public V1Container Container => Pod.Containers.Single();

    public IDictionary<string, string> Labels => Template.Metadata.Labels;

    /// <summary>True if this is a server of the product, not Redis.</summary>
    public bool IsServer => Container.Command[0] == "/app/divco";

    public int PortOf(string name) => Container.Ports.Single(port => port.Name == name).ContainerPort;

    public string Variable(string name) => Container.Env.Single(variable => variable.Name == name).Value;

    public V1Volume VolumeAt(string path)
    {
        var mount = Container.VolumeMounts.Single(it => it.MountPath == path);
        return Pod.Volumes.Single(volume => volume.Name == mount.Name);
    }
}
