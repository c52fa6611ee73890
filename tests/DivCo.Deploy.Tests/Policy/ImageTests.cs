using DivCo.Deploy.Tests.Rendering;

namespace DivCo.Deploy.Tests.Policy;

/// <summary>Tests that the Dockerfile matches the manifests and the repository. They don't build the image.</summary>
public sealed class ImageTests
{
    private static readonly string[] _lines = Source
        .Read("deploy/docker/Dockerfile")
        .Replace("\\\n", " ", StringComparison.Ordinal)
        .Split('\n');

    [Fact]
    public async Task It_starts_what_the_manifests_start_as_the_user_they_name()
    {
        var manifests = await Manifests.Render("local");
        Assert.All(manifests.Workloads.Where(workload => workload.IsServer), workload =>
        {
            var words = workload.Container.Command.Select(word => $"\"{word}\"");
            Assert.Contains($"ENTRYPOINT [{string.Join(", ", words)}]", _lines);
            Assert.Contains(
                $"USER {workload.Pod.SecurityContext.RunAsUser}:{workload.Pod.SecurityContext.RunAsGroup}",
                _lines
            );
        });
        var exposed = manifests
            .Workloads.Where(workload => workload.IsServer)
            .SelectMany(workload => workload.Container.Ports)
            .Select(port => port.ContainerPort)
            .Distinct()
            .Order();
        Assert.Contains($"EXPOSE {string.Join(' ', exposed)}", _lines);
    }

    /// <summary>The base images must have the .NET version that these tests run on, because the libraries' versions depend on it.</summary>
    [Fact]
    public void Its_bases_are_pinned()
    {
        Assert.Contains(_lines, line =>
            line == $"ARG RUNTIME=mcr.microsoft.com/dotnet/runtime-deps:{Environment.Version}-resolute"
        );
        Assert.Matches(
            $@"^ARG SDK=mcr\.microsoft\.com/dotnet/sdk:{Environment.Version.Major}\.0\.[0-9]{{3}}-resolute$",
            _lines.Single(line => line.StartsWith("ARG SDK=", StringComparison.Ordinal))
        );
        var stages = _lines.Select(line => line.Split(' ')).Where(words => words[0] == "FROM").ToList();
        Assert.Equal(
            ["${SDK}", "${RUNTIME}", "${MICROMAMBA}", "${TORCH_BACKEND}"],
            stages.Select(words => words[1]).Except(stages.Select(words => words.ElementAtOrDefault(3)))
        );
        Assert.Contains(_lines, line =>
            line.Contains("deploy/release/pack --folder /layers/app --torch ${TORCH_BACKEND}", StringComparison.Ordinal)
        );
        Assert.Contains(
            $"docker build -f deploy/docker/Dockerfile --build-arg COMMIT=$(git rev-parse HEAD) --build-arg TORCH_BACKEND=cpu -t divco-cluster:{Source.Version} .",
            Source.Read("deploy/docker/Dockerfile"),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void It_finds_the_driver_of_GKE_and_its_Python_can_run_Triton()
    {
        Assert.Contains("ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64", _lines);
        Assert.Mentions(Source.Read("deploy/docker/add-packages"), "apt-get install", "g++", "python3-dev");
    }

    [Fact]
    public void What_it_copies_is_there_and_not_ignored()
    {
        var copied = _lines
            .Where(line =>
                line.StartsWith("COPY ", StringComparison.Ordinal) && !line.Contains("--from", StringComparison.Ordinal)
            )
            .SelectMany(line => line.Split(' ')[1..^1])
            .ToList();
        Assert.All(copied, path =>
            Assert.True(File.Exists(Source.PathOf(path)) || Directory.Exists(Source.PathOf(path)), path)
        );
        var kept = Source
            .Read("deploy/docker/Dockerfile.dockerignore")
            .Split('\n')
            .Where(line => line.StartsWith('!'))
            .Select(line => line[1..])
            .ToList();
        Assert.All(copied, path =>
            Assert.Contains(kept, line =>
                line == path || (line.EndsWith('*') && path.StartsWith(line[..^1], StringComparison.Ordinal))
            )
        );
    }

    [Fact]
    public void An_image_with_Python_gets_the_dependencies_of_the_package()
    {
        var list = Source.Read("src/python/pyproject.toml").Split("\ndependencies = [")[1].Split(']')[0];
        var packages = list.Split(", ").Select(package => package.Trim('"'));
        var script = Source.Read("deploy/docker/add-packages").Replace("'", "", StringComparison.Ordinal);
        Assert.Contains($"--no-cache-dir {string.Join(' ', packages)}\n", script, StringComparison.Ordinal);
    }

    /// <summary>libtorch is most of the image, so it has its own layer. That layer must contain none of our own files.</summary>
    [Fact]
    public void The_layer_of_libtorch_holds_its_natives()
    {
        var files = new DirectoryInfo(Source.PathOf("artifacts/divco")).GetFiles("*", SearchOption.AllDirectories);
        var apart = files.Where(file => file.Directory!.Name == "libtorch").ToList();
        Assert.Contains(apart, file => file.Name == "libtorch_cpu.so");
        Assert.DoesNotContain(files.Except(apart), file => file.Name.StartsWith("libtorch", StringComparison.Ordinal));
        Assert.DoesNotContain(apart, file => file.Name.Contains("Sharp", StringComparison.Ordinal));
        Assert.True(apart.Sum(file => file.Length) > 0.8 * files.Sum(file => file.Length));
    }
}
