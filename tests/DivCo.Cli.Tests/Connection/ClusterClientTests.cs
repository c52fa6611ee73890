using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Tests.Connection;

public sealed class ClusterClientTests
{
    private static readonly Status _lost = new(StatusCode.Unavailable, "the answer was lost");

    private readonly List<string> _sent = [];

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData("secret\r")]
    [InlineData("\uFEFFsecret\r\n")]
    public void A_token_from_a_file_loses_its_line_end(string read) =>
        Assert.Equal("secret", new Credentials(null, read).Token);

    [Fact]
    public async Task Cancelling_a_call_that_waits_for_its_answer_throws_with_its_token()
    {
        using var silent = new TcpListener(IPAddress.Loopback, port: 0);
        silent.Start();
        using var cluster = new ClusterClient(new($"http://{silent.LocalEndpoint}"));
        using var source = new CancellationTokenSource();
        var call = cluster.GetTrialAsync("demo/0", source.Token);
        using var connection = await silent.AcceptSocketAsync(Cancellation);
        await source.CancelAsync();
        var cancelled = await Assert.ThrowsAnyAsync<OperationCanceledException>(() => call);
        Assert.Equal(source.Token, cancelled.CancellationToken);
    }

    [Fact]
    public async Task A_large_sweep_arrives_whole_in_small_messages()
    {
        var large = FakeSweep.Demo();
        var indices = Enumerable.Range(1, 10_000).ToList();
        large.Status.Trials.AddRange(indices.Select(index => new Trial { Id = $"demo/{index}" }));
        large.Status.Front.AddRange(indices.Select(index => new FrontMember { TrialId = $"demo/{index}" }));
        large.Status.Means.AddRange(indices.Select(index => new SeedMean { Trials = { index } }));
        var summary = SweepAnswers.Summarize(large);
        Assert.All(SweepAnswers.Split(large).Append(summary), one => Assert.InRange(one.CalculateSize(), 1, 5000));
        Assert.Equal((100, 9900), (summary.Status.Means.Count, summary.Status.MoreFront));

        await using var server = await FakeCluster.Start(large);
        using var cluster = Connect(server);
        Assert.Equal(large, await cluster.GetSweepAsync("demo", withTrials: true, Cancellation));
        Assert.Equal(large, await cluster.FollowAsync("demo", Cancellation).FirstAsync(Cancellation));
    }

    [Fact]
    public async Task A_download_follows_no_link_in_its_folder()
    {
        var transfers = new FakeTransferService();
        transfers.AddFile($"{ResultsLayout.UploadsName}/{Convert.ToHexStringLower(SHA256.HashData([3]))}.bundle", [3]);
        transfers.AddFile("demo/trials.csv", [2]);
        await using var server = await FakeCluster.Start(FakeSweep.Demo(), transfers);
        using var cluster = Connect(server);
        using var folder = new TemporaryFolder();
        using var outside = new TemporaryFolder();
        var uploads = File.CreateSymbolicLink(new ResultsLayout(folder.Path).Uploads, outside.Path);
        await Assert.ThrowsAsync<OutsideFolderException>(() =>
            cluster.DownloadAsync("demo", folder.Path, Cancellation)
        );

        uploads.Delete();
        var lockFile = Path.Combine(Assert.Single(Directory.GetDirectories(folder.Path)), "lock");
        File.Delete(lockFile);
        File.CreateSymbolicLink(lockFile, Path.Combine(outside.Path, "lock"));
        await Assert.ThrowsAsync<OutsideFolderException>(() =>
            cluster.DownloadAsync("demo", folder.Path, Cancellation)
        );
        Assert.Empty(Directory.GetFileSystemEntries(outside.Path));
    }

    [Fact]
    public async Task A_download_has_its_code_and_names_the_packs_that_it_leaves_out()
    {
        var hash = new string('a', 64);
        var transfers = new FakeTransferService();
        transfers.AddFile($"{ResultsLayout.UploadsName}/{hash}.pack", [1], hash);
        var bundle = $"{ResultsLayout.UploadsName}/{Convert.ToHexStringLower(SHA256.HashData([3]))}.bundle";
        transfers.AddFile(bundle, [3]);
        transfers.AddFile("demo/trials.csv", [2]);
        await using var server = await FakeCluster.Start(FakeSweep.Demo(), transfers);
        using var cluster = Connect(server);
        using var folder = new TemporaryFolder();
        var download = await cluster.DownloadAsync("demo", folder.Path, Cancellation);
        Assert.Equal([3], File.ReadAllBytes(Path.Combine(download.Path, bundle)));
        Assert.Equal([2], File.ReadAllBytes(Path.Combine(download.Path, "trials.csv")));
        Assert.Mentions(Assert.Single(download.LeftOut).Path, $"{hash}.pack");
    }

    [Fact]
    public void Printed_credentials_have_no_token() =>
        Assert.DoesNotContain("secret", $"{new Credentials(null, "secret")}", StringComparison.Ordinal);

    [Fact]
    public async Task A_lost_change_is_repeated_with_its_id_and_the_next_change_gets_another()
    {
        var request = new ExtendRequest();
        await Extend(request, _lost);
        await Extend(request);
        Assert.Equal([2, 1], _sent.CountBy(id => id).Select(one => one.Value));
    }

    [Fact]
    public async Task A_change_that_is_never_answered_may_have_arrived()
    {
        var failure = await Assert.ThrowsAsync<ClientException>(() =>
            Extend(new() { RequestId = "mine" }, _lost, _lost, _lost, _lost)
        );
        Assert.Mentions(failure.Message, _lost.Detail, "may have arrived");
        Assert.Equal(["mine"], _sent.Distinct());
    }

    [Fact]
    public async Task A_refused_or_unsent_change_is_not_repeated()
    {
        await Assert.ThrowsAsync<RpcException>(() => Extend(new(), new Status(StatusCode.PermissionDenied, "")));
        using var cluster = new ClusterClient(new($"http://127.0.0.1:{FreePorts.Take()}"));
        var failure = await Assert.ThrowsAsync<RpcException>(() => cluster.StopAsync("demo", Cancellation));
        Assert.IsType<SocketException>(failure.GetBaseException());
    }

    private static ClusterClient Connect(FakeCluster server) => new(server.Address);

    private async Task Extend(ExtendRequest request, params Status[] failures)
    {
        Queue<Status> next = new(failures);
        using var call = new ChangeRetries(TimeSpan.Zero).AsyncUnaryCall<ExtendRequest, Sweep>(
            request,
            default,
            (sent, _) =>
            {
                _sent.Add(sent.RequestId);
                var answer = next.TryDequeue(out var status)
                    ? Task.FromException<Sweep>(new RpcException(status))
                    : Task.FromResult(new Sweep());
                return new(answer, Task.FromResult(new Metadata()), () => status, () => [], () => { });
            }
        );
        await call;
    }
}
