using DivCo.Deploy.Tests.Rendering;
using DivCo.EndToEnd.Tests.Processes;
using k8s;
using k8s.Models;

namespace DivCo.Deploy.Tests.Containers;

/// <summary>
/// A Kustomize overlay that runs on this machine instead of in Kubernetes. Each pod is a process with its own loopback address, volumes are
/// folders, and names of Services are replaced with addresses. Command, arguments, environment and mounted files come from the rendered manifests.
/// </summary>
public sealed class Cluster : IAsyncDisposable
{
    /// <summary>
    /// Name of the test collection for tests that start servers. These tests run
    /// one after another, because gateways listen on all addresses of this machine.
    /// </summary>
    public const string OneAtATime = "servers of the manifests";

    // Number of clusters created so far. It gives each cluster its own range of addresses, and each pod has its own address in that range.
    private static int _clusters;

    private readonly int _number = Interlocked.Increment(ref _clusters);
    private readonly Lazy<Task<IReadOnlyDictionary<string, IDictionary<string, byte[]>>>> _secrets;
    private readonly List<IDisposable> _processes = [];
    private int _pods;

    public Cluster() => _secrets = new(MakeSecrets);

    public string Folder { get; } = Directory.CreateTempSubdirectory("divco-deploy-").FullName;

    /// <summary>Returns the Secrets that deploy/kubernetes/secrets creates, by name. Each has its contents by key.</summary>
    public Task<IReadOnlyDictionary<string, IDictionary<string, byte[]>>> Secrets() => _secrets.Value;

    /// <summary>Folder with the source files of the secrets: the certificate authority and the token.</summary>
    public string Keys => Path.Combine(Folder, "keys");

    /// <summary>Token printed when the secrets were created.</summary>
    public string Token { get; private set; } = "";

    public string GatewayAddress => AddressOf("gateway");

    internal async Task<Pod> Pod(Overlay overlay, string component, int ordinal = 0)
    {
        var pod = new Pod(
            this,
            overlay,
            overlay.Workload(component),
            ordinal,
            $"127.{77 + _number}.0.{Interlocked.Increment(ref _pods) + 100}"
        );
        if (component is "redis" or "gateway")
        {
            pod = pod with { Address = AddressOf(component) };
        }

        await pod.Mount(await Secrets());
        return pod;
    }

    internal DivcoProcess Start(
        string name,
        string program,
        IEnumerable<string> arguments,
        IReadOnlyDictionary<string, string> environment
    )
    {
        var process = new DivcoProcess(name, program, arguments, environment, Folder);
        lock (_processes)
        {
            _processes.Add(process);
        }

        return process;
    }

    /// <summary>Returns the loopback address of a component. The certificates in the Secrets must be valid for this address.</summary>
    internal string AddressOf(string component) => $"127.{77 + _number}.0.{(component == "redis" ? 2 : 3)}";

    public ValueTask DisposeAsync()
    {
        _processes.ForEach(process => process.Dispose());
        Directory.Delete(Folder, recursive: true);
        return ValueTask.CompletedTask;
    }

    private async Task<IReadOnlyDictionary<string, IDictionary<string, byte[]>>> MakeSecrets()
    {
        await Kubectl.SkipIfMissing();
        using var script = new DivcoProcess(
            "secrets",
            Source.PathOf("deploy/kubernetes/secrets"),
            [Keys, "--host", AddressOf("gateway"), "--host", AddressOf("redis"), "--user", "alice"],
            new Dictionary<string, string>(),
            Folder
        );
        Assert.True(await script.WaitForExit() == 0, $"{script}");
        Token = script.Errors.Lines.Single(line => line.StartsWith("divco_", StringComparison.Ordinal));
        return KubernetesYaml
            .LoadAllFromString(script.Output.Text, strict: true)
            .Cast<V1Secret>()
            .ToDictionary(secret => secret.Metadata.Name, secret => secret.Data);
    }
}
