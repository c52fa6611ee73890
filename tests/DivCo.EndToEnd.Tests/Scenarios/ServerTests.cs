using DivCo.Api.V1;
using Grpc.Core;
using Grpc.Health.V1;
using Grpc.Net.Client;
using Grpc.Reflection.V1Alpha;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of a single server, through its API and its admin port.</summary>
public sealed class ServerTests
{
    [Fact]
    public async Task It_reports_its_health_and_lists_its_services()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only");
        var cancellation = TestContext.Current.CancellationToken;

        var health = await new Health.HealthClient(server.Channel).CheckAsync(
            new HealthCheckRequest(),
            cancellationToken: cancellation
        );
        Assert.Equal(HealthCheckResponse.Types.ServingStatus.Serving, health.Status);
        using var http = new HttpClient();
        Assert.Equal("Healthy", await http.GetStringAsync(new Uri(server.Admin, "health"), cancellation));

        // The admin port accepts both protocols without TLS: HTTP for browsers and Prometheus, gRPC for probes.
        using var admin = GrpcChannel.ForAddress(server.Admin);
        foreach (var state in (string[])["live", "startup", "ready"])
        {
            Assert.Equal("Healthy", await http.GetStringAsync(new Uri(server.Admin, $"health/{state}"), cancellation));
            var probed = await new Health.HealthClient(admin).CheckAsync(
                new HealthCheckRequest { Service = state },
                cancellationToken: cancellation
            );
            Assert.Equal(HealthCheckResponse.Types.ServingStatus.Serving, probed.Status);
        }

        using var reflection = new ServerReflection.ServerReflectionClient(server.Channel).ServerReflectionInfo(
            cancellationToken: cancellation
        );
        await reflection.RequestStream.WriteAsync(new ServerReflectionRequest { ListServices = "" }, cancellation);
        Assert.True(await reflection.ResponseStream.MoveNext(cancellation));
        Assert.Superset(
            new HashSet<string>
            {
                "divco.v1.SweepService",
                "divco.v1.CheckpointService",
                "divco.v1.ClusterService",
                "grpc.health.v1.Health",
            },
            reflection.ResponseStream.Current.ListServicesResponse.Service.Select(service => service.Name).ToHashSet()
        );
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task It_stops_by_itself_if_no_trial_leases_its_devices()
    {
        await using var scenario = new Scenario();
        string[] options = ["--devices", "sim:1", "--idle-minutes", "0.01"];
        using var server = new Server(scenario, "spare", devices: 1, node: null, options);
        server.Begin();
        Assert.Equal(0, await server.Process.WaitForExit());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Checkpoints_and_pictures_are_downloaded_byte_by_byte()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", devices: 2);
        var sweep = await scenario.Submit(Specs.Tiny(), "--id", "files");
        var trial = (await sweep.WaitForSuccess()).Status.Trials.Single();
        await Deadline.Until("the files of the ended trial to be closed", () =>
            !new DirectoryInfo($"/proc/{Hosts.Find(server.Process.Id) ?? server.Process.Id}/fd")
                .EnumerateFileSystemInfos()
                .Any(file => file.LinkTarget?.EndsWith("/metrics.jsonl", StringComparison.Ordinal) == true)
        );
        var target = Path.Combine(scenario.Folder, "downloads");

        (await scenario.Run("download", "files/0@last", "--to", target)).MustSucceed();
        MustBeCopies(Directory.GetFiles(trial.Checkpoint.Path), Path.Combine(target, trial.Checkpoint.Name));
        CheckpointFiles.MustVerify(Path.Combine(target, trial.Checkpoint.Name));

        (await scenario.Run("download", "files/0@last", "--picture", "--to", target)).MustSucceed();
        MustBeCopies([trial.Sample], target);

        // The names in requests only select existing files of the trial. Any other path must be refused.
        foreach (
            var name in (string[])
                [
                    "../../spec.yaml",
                    "/etc/hostname",
                    $"{trial.Checkpoint.Name}/../../../../../spec.yaml",
                    "%2e%2e/spec.yaml",
                ]
        )
        {
            var cancel = TestContext.Current.CancellationToken;
            var picture = await Assert.ThrowsAsync<RpcException>(async () =>
                await new CheckpointService.CheckpointServiceClient(server.Calls).DownloadSampleAsync(
                    new() { TrialId = "files/0", Name = name },
                    cancellationToken: cancel
                )
            );
            using var call = new TransferService.TransferServiceClient(server.Calls).Download(
                cancellationToken: cancel
            );
            await call.RequestStream.WriteAsync(
                new() { SweepId = "files", Folder = $"trials/0/checkpoints/{name}" },
                cancel
            );
            var folder = await Assert.ThrowsAsync<RpcException>(() => call.ResponseStream.MoveNext(cancel));
            Assert.Equal((StatusCode.NotFound, StatusCode.NotFound), (picture.StatusCode, folder.StatusCode));
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public Task A_server_that_trains_shuts_down_cleanly_and_the_sweep_can_be_continued_later() =>
        All_servers_that_train_shut_down_cleanly_and_the_sweep_can_be_continued_later("only");

    [Theory]
    [InlineData("north", "south")]
    [Trait("speed", "long")]
    public async Task All_servers_that_train_shut_down_cleanly_and_the_sweep_can_be_continued_later(
        params string[] servers
    )
    {
        await using var scenario = new Scenario();
        foreach (var name in servers)
        {
            await scenario.Server(name, devices: 2 / servers.Length);
        }

        var sweep = await scenario.Submit(Specs.Tiny(steps: 100_000, every: 100_000), "--id", "later");
        await sweep.WaitForStep(step: 4);
        await Task.WhenAll(scenario.Servers.Select(server => server.Stop()));
        Assert.All(scenario.Servers, server =>
            Assert.DoesNotContain("are still on this silo after", server.Process.Errors.Text)
        );
        Assert.All(scenario.Servers, server =>
            Assert.False(
                server.Process.Errors.Text.Contains("Polly", StringComparison.Ordinal),
                server.Process.Errors.Text
            )
        );

        // No regular checkpoint was due yet. The trial saved this checkpoint when the last server was asked to shut down.
        var left = Assert.Single(CheckpointFiles.Names(scenario, "later"));
        CheckpointFiles.MustVerify(Path.Combine(scenario.Results, "later", "trials", "0", "checkpoints", left));
        var step = int.Parse(left.Split('-')[1]);
        Assert.InRange(step, 4, 99_999);

        await Task.WhenAll(scenario.Servers.Select(server => server.Start()));
        await sweep.WaitForStep(step: step + 4);
        await sweep.Stop();
        Assert.Contains(scenario.Servers, server =>
            server.Process.Errors.Text.Contains($"starts from the checkpoint {left}", StringComparison.Ordinal)
        );
    }

    private static void MustBeCopies(string[] originals, string folder) =>
        Assert.All(originals, file =>
            Assert.Equal(File.ReadAllBytes(file), File.ReadAllBytes(Path.Combine(folder, Path.GetFileName(file))))
        );
}
