using System.Net;
using System.Net.Sockets;
using DivCo.Api.V1;
using DivCo.Collectives.Exchange.V1;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Access to a server that listens on loopback, where other users of the machine can reach it, too. The server
/// accepts only two kinds of callers: anyone with a token, and the user who runs the server, who can read its key.
/// </summary>
public sealed class LoopbackTests
{
    private const UnixFileMode OwnersFolder = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;

    private static readonly string _token = AccessToken.Create([.. Enumerable.Repeat((byte)7, 32)]);

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_server_accepts_only_its_own_user_at_any_of_its_ports()
    {
        await using var scenario = new Scenario();
        var images = Directory.CreateDirectory(Path.Combine(scenario.Folder, "private")).FullName;
        var tokens = scenario.Write("tokens", AccessToken.CreateLine("vera", AccessRole.Submitter, _token));
        var server = await scenario.Server("only", devices: 1, options: ["--tokens", tokens]);

        // The divco command finds the key automatically if the same user runs it. Other users can't read the key.
        (await scenario.Run("devices")).MustSucceed();
        Assert.Equal(OwnersFolder, File.GetUnixFileMode(scenario.Data));
        Assert.Equal(
            UnixFileMode.UserRead | UnixFileMode.UserWrite,
            File.GetUnixFileMode(
                LocalKey.Folders().Select(folder => Path.Combine(folder, "servers")).First(File.Exists)
            )
        );

        // Another user has no access to the API, the exchange, or the ports between servers.
        using var api = GrpcChannel.ForAddress(server.Address);
        await Refused(StatusCode.Unauthenticated, () =>
            new ClusterService.ClusterServiceClient(api)
                .ListDevicesAsync(new ListDevicesRequest(), cancellationToken: Cancellation)
                .ResponseAsync
        );
        using var exchange = GrpcChannel.ForAddress(server.Exchange!);
        await Refused(StatusCode.Unauthenticated, async () =>
        {
            using var state = new StateExchange.StateExchangeClient(exchange).Fetch(
                new FetchStateRequest
                {
                    TrialId = "t/0",
                    Epoch = 1,
                    Source = "only/cpu0",
                },
                cancellationToken: Cancellation
            );
            await state.ResponseStream.MoveNext(Cancellation);
        });
        foreach (var port in SiloPorts(server))
        {
            using var silo = new TcpClient();
            await silo.ConnectAsync(IPAddress.Loopback, port, Cancellation);
            var stream = silo.GetStream();
            await stream.ReadExactlyAsync(new byte[32], Cancellation);
            await stream.WriteAsync(new byte[32], Cancellation);
            Assert.Equal(0, await stream.ReadAsync(new byte[1], Cancellation));
        }

        // With a token, a caller must not be able to make the server read private files of the user who
        // runs it. That user's own request may read them, and fails with the real error about the folder.
        var holder = new SweepService.SweepServiceClient(new Identity("", _token).Authorize(api.CreateCallInvoker()));
        var spec = Spec(images);
        var refused = await Refused(StatusCode.InvalidArgument, () =>
            holder.SubmitAsync(new SubmitRequest { Spec = spec }, cancellationToken: Cancellation).ResponseAsync
        );
        Assert.DoesNotContain("has no", refused.Status.Detail);
        await Refused(StatusCode.FailedPrecondition, () =>
            new SweepService.SweepServiceClient(server.Calls)
                .SubmitAsync(new SubmitRequest { Spec = spec }, cancellationToken: Cancellation)
                .ResponseAsync
        );

        // A client without divco's checks gets the refusals and warnings about its settings, and starts nothing by a mere id.
        await Refused(StatusCode.InvalidArgument, () =>
            holder.SubmitAsync(new SubmitRequest { Id = "bare" }, cancellationToken: Cancellation).ResponseAsync
        );
        var split = SubmitRequest.Parser.ParseJson(
            """{"id": "split", "spec": {"trial": {"dataset": {"name": "modes"}, "model": {"width": 4}, "steps": 1, "shards": {"negatives": 2}, "scheme": "joined"}}}"""
        );
        var wrong = await Refused(StatusCode.InvalidArgument, () =>
            holder.SubmitAsync(split, cancellationToken: Cancellation).ResponseAsync
        );
        Assert.Contains("norm: batch", wrong.Status.Detail);
        var idle = SubmitRequest.Parser.ParseJson(
            """{"id": "idle", "spec": {"parameters": {"radius": {"values": [0.01, 0.02]}}, "trial": {"dataset": {"name": "modes"}, "model": {"width": 4}, "steps": 1}}}"""
        );
        Assert.Contains("radius", (await holder.SubmitAsync(idle, cancellationToken: Cancellation)).SubmitNotice);

        // If a token is removed from the file, the open streams of its holder must end, too.
        var sweep = await scenario.Submit(Specs.Tiny(steps: 12, workers: 2), "--id", "waits");
        using var watch = holder.Watch(new WatchSweepRequest { Id = sweep.Id }, cancellationToken: Cancellation);
        Assert.True(await watch.ResponseStream.MoveNext(Cancellation));
        File.WriteAllText(
            tokens,
            AccessToken.CreateLine("olga", AccessRole.Operator, AccessToken.Create([.. Enumerable.Repeat((byte)8, 32)]))
        );
        var ended = await Refused(StatusCode.Unauthenticated, async () =>
        {
            while (await watch.ResponseStream.MoveNext(Cancellation))
            {
                // Ignore changes until the server checks the token again.
            }
        });
        Assert.Contains("unknown token", ended.Status.Detail);
    }

    /// <summary>After a server has exited, any user can listen on its port. Clients must not send their secrets there.</summary>
    [Fact]
    public async Task A_stranger_who_holds_a_port_is_told_nothing()
    {
        await using var scenario = new Scenario();
        var (stranger, address) = await PortSquatter.Listen(scenario);
        scenario.Environment["DIVCO_TOKEN"] = _token;
        var refused = await scenario.Run("devices", "--server", address);
        Assert.Mentions(refused.Errors, "user 65534", "token");
        Assert.DoesNotContain("heard", stranger.Output.Text);
    }

    private static async Task<RpcException> Refused(StatusCode expected, Func<Task> call)
    {
        var refused = await Assert.ThrowsAsync<RpcException>(call);
        Assert.True(refused.StatusCode == expected, $"{refused.Status} instead of {expected}");
        return refused;
    }

    /// <summary>Returns the server's ports for Orleans: all on which it listens, except those for the API, the exchange and admin requests.</summary>
    private static List<int> SiloPorts(Server server)
    {
        int[] named = [server.Address.Port, server.Exchange!.Port, server.Admin.Port];
        var ports = ListeningSockets
            .List(server.Process.Id)
            .Select(socket => socket.Port)
            .Distinct()
            .Except(named)
            .ToList();
        Assert.Equal(2, ports.Count);
        return ports;
    }

    private static SweepSpec Spec(string images) =>
        new()
        {
            Name = "photos",
            Method = "random",
            Goal =
            {
                new Metric { Name = "diversity", Direction = "maximize" },
            },
            Parameters =
            {
                ["tau"] = new ParameterSpec { Values = { Google.Protobuf.WellKnownTypes.Value.ForNumber(0.5) } },
            },
            Limits = new Limits { MaxTrials = 1 },
            Trial = new TrialSpec
            {
                Task = "class_conditional",
                DiversityLoss = "divco",
                Dataset = new DatasetSpec { Name = "image-folder", Path = images },
                Model = new ModelSpec { Width = 4, ImageSize = Value.ForNumber(32) },
                BatchSize = 8,
                Negatives = 4,
                Steps = 4,
                Shards = new ShardsSpec { Data = 4 },
            },
        };
}
