using System.Net;
using DivCo.Api.V1;
using DivCo.Cluster.Server;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Service = DivCo.Api.V1.SweepService;

namespace DivCo.Cluster.Tests.Server;

public sealed class AccessLogTests
{
    [Fact]
    public async Task A_change_with_an_impossible_time_is_refused_and_logged()
    {
        var (status, line) = await Submit(
            new()
            {
                Id = "mine",
                Continues = new Timestamp { Nanos = -1 },
            }
        );
        Assert.Equal(StatusCode.InvalidArgument, status);
        Assert.Mentions(line, "Submit", "mine", "InvalidArgument");
    }

    [Fact]
    public async Task A_long_request_does_not_push_its_sweep_out_of_the_line()
    {
        var (status, line) = await Submit(
            new()
            {
                Id = "mine",
                Spec = new() { Name = new string('\n', 1000) },
            }
        );
        Assert.Equal(StatusCode.OK, status);
        Assert.Mentions(line, "Submit", "mine", "OK");
        Assert.DoesNotContain('\n', line);
    }

    [Fact]
    public async Task A_change_that_cannot_be_decoded_is_logged()
    {
        var (status, line) = await Send([0xff, 0xff, 0xff]);
        Assert.NotEqual(StatusCode.OK, status);
        Assert.Mentions(line, "Submit", "malformed");
    }

    private static Task<(StatusCode Status, string Line)> Submit(SubmitRequest request) => Send(request.ToByteArray());

    private static async Task<(StatusCode Status, string Line)> Send(byte[] request)
    {
        var cancel = TestContext.Current.CancellationToken;
        var log = new LogLines<AccessLog>();
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.ConfigureKestrel(kestrel =>
            kestrel.Listen(IPAddress.Loopback, 0, port => port.Protocols = HttpProtocols.Http2)
        );
        builder.Services.AddSingleton<ILogger<AccessLog>>(log).AddGrpc(grpc => grpc.Interceptors.Add<AccessLog>());
        await using var app = builder.Build();
        using var limits = new RateLimits();
        app.Use(new AccessGate(new(log), limits, TimeProvider.System, new("key"), isOpen: true).Authenticate);
        app.MapGrpcService<WillingService>();
        await app.StartAsync(cancel);

        using var channel = GrpcChannel.ForAddress(
            app.Urls.Single(),
            new() { HttpHandler = new SocketsHttpHandler { UseProxy = false } }
        );
        var bytes = Marshallers.Create<byte[]>(message => message, message => message);
        var submit = new Method<byte[], byte[]>(MethodType.Unary, Service.Descriptor.FullName, "Submit", bytes, bytes);
        using var call = channel
            .CreateCallInvoker()
            .AsyncUnaryCall(submit, null, new(cancellationToken: cancel), request);
        await ((Task)call.ResponseAsync).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return (call.GetStatus().StatusCode, Assert.Single(log.Written));
    }

    public sealed class WillingService : Service.SweepServiceBase
    {
        public override Task<Sweep> Submit(SubmitRequest request, ServerCallContext context) =>
            Task.FromResult(new Sweep());
    }
}
