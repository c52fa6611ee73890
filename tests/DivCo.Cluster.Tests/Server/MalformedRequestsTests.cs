using DivCo.Api.V1;
using DivCo.Cluster.Server;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DivCo.Cluster.Tests.Server;

public sealed class MalformedRequestsTests
{
    [Theory]
    [InlineData(0x0A, StatusCode.Unknown, 1)]
    [InlineData(0x00, StatusCode.InvalidArgument, 0)] // no field has the number 0
    public async Task A_failure_of_a_duplex_method_is_logged_but_a_malformed_message_is_not(
        byte tag,
        StatusCode expected,
        int logged
    )
    {
        var cancel = TestContext.Current.CancellationToken;
        var log = new LogLines<MalformedRequests>();
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.ConfigureKestrel(kestrel =>
            kestrel.Listen(System.Net.IPAddress.Loopback, 0, port => port.Protocols = HttpProtocols.Http2)
        );
        builder
            .Services.AddSingleton<ILogger<MalformedRequests>>(log)
            .AddGrpc(grpc => grpc.Interceptors.Add<MalformedRequests>());
        await using var app = builder.Build();
        app.Use(MalformedRequests.Pass);
        app.MapGrpcService<BrokenService>();
        await app.StartAsync(cancel);

        using var channel = Grpc.Net.Client.GrpcChannel.ForAddress(
            app.Urls.Single(),
            new() { HttpHandler = new SocketsHttpHandler { UseProxy = false } }
        );
        var raw = Marshallers.Create<byte[]>(bytes => bytes, bytes => bytes);
        var upload = new Method<byte[], byte[]>(
            MethodType.DuplexStreaming,
            "divco.v1.TransferService",
            "Upload",
            raw,
            raw
        );
        using var call = channel
            .CreateCallInvoker()
            .AsyncDuplexStreamingCall(upload, null, new(cancellationToken: cancel));
        await call.RequestStream.WriteAsync([tag, 0], cancel);

        var failure = await Assert.ThrowsAsync<RpcException>(() => call.ResponseStream.MoveNext(cancel));
        Assert.Equal((expected, logged), (failure.StatusCode, log.Written.Count));
    }

    public sealed class BrokenService : Api.V1.TransferService.TransferServiceBase
    {
        public override async Task Upload(
            IAsyncStreamReader<FileChunk> requestStream,
            IServerStreamWriter<FileRequest> responseStream,
            ServerCallContext context
        )
        {
            await requestStream.MoveNext(context.CancellationToken);
            throw new InvalidOperationException("a bug");
        }
    }
}
