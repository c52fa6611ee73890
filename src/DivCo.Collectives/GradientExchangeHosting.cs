using System.Buffers;
using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using DivCo.Collectives.Exchange;
using Grpc.AspNetCore.Server.Model;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Routing;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;

namespace DivCo.Collectives;

/// <summary>
/// Adds the communication between workers to an ASP.NET Core server. Workers connect to a separate port, which accepts only HTTP/2.
/// </summary>
public static class GradientExchangeHosting
{
    private const int StreamWindowBytes = 8 * 1024 * 1024;
    private const int ConnectionWindowBytes = 16 * 1024 * 1024;

    /// <summary>
    /// Registers the process's <see cref="ExchangeHub"/> and gRPC service, and configures Kestrel's HTTP/2 windows and socket
    /// buffers. The hub uses <see cref="ExchangeTls"/> and <see cref="ExchangeKey"/> if they are registered.
    /// </summary>
    public static IServiceCollection AddGradientExchange(this IServiceCollection services)
    {
        services.TryAddSingleton(provider => new ExchangeHub
        {
            Kill = ScriptedKill.FromEnvironment(),
            Tls = provider.GetService<ExchangeTls>(),
            Key = provider.GetService<ExchangeKey>(),
        });
        services.TryAddEnumerable(
            ServiceDescriptor.Singleton<IServiceMethodProvider<GradientExchangeService>, ExchangeMethodProvider>()
        );
        services
            .AddGrpc()
            .AddServiceOptions<GradientExchangeService>(options =>
            {
                options.MaxReceiveMessageSize = ExchangeMarshaller.MaxMessageBytes;
                options.CompressionProviders.Clear();
            });
        services.AddSingleton<IMemoryPoolFactory<byte>, SocketBlockPool>();
        services.Configure<KestrelServerOptions>(options =>
        {
            options.Limits.Http2.InitialStreamWindowSize = StreamWindowBytes;
            options.Limits.Http2.InitialConnectionWindowSize = ConnectionWindowBytes;
        });
        return services;
    }

    /// <summary>Maps the gRPC services divco.exchange.v1.GradientExchange and StateExchange.</summary>
    public static GrpcServiceEndpointConventionBuilder MapGradientExchange(this IEndpointRouteBuilder endpoints)
    {
        var hub = endpoints.ServiceProvider.GetRequiredService<ExchangeHub>();
        var log = endpoints.ServiceProvider.GetRequiredService<ILogger<ExchangeHub>>();

        if (hub.Kill is { } kill)
        {
            log.LogWarning(
                "{Variable} is set: this process will kill itself ({Kill}); unset it except in tests",
                ScriptedKill.Variable,
                kill
            );
        }

        endpoints.MapGrpcService<StateExchangeService>();
        return endpoints.MapGrpcService<GradientExchangeService>();
    }
}

/// <summary>
/// A pool of 256 KiB buffers for Kestrel's sockets. Kestrel's own pool has buffers of 4 KiB, which halve the speed of a gRPC upload. Kestrel asks for
/// a pool for each I/O queue, and always gets this one. The pool keeps at most 256 free buffers.
/// </summary>
internal sealed class SocketBlockPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    public const int BlockBytes = 256 * 1024;

    private const int MaxKeptBlocks = 256;
    private readonly ConcurrentQueue<byte[]> _free = new();

    public override int MaxBufferSize => BlockBytes;

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(minBufferSize, BlockBytes);
        return new Block(
            this,
            _free.TryDequeue(out var block) ? block : GC.AllocateUninitializedArray<byte>(BlockBytes, pinned: true)
        );
    }

    protected override void Dispose(bool disposing) { }

    private sealed class Block(SocketBlockPool pool, byte[] block) : IMemoryOwner<byte>
    {
        private byte[]? _block = block;

        public Memory<byte> Memory =>
            MemoryMarshal.CreateFromPinnedArray(
                _block ?? throw new ObjectDisposedException(nameof(Block)),
                0,
                BlockBytes
            );

        public void Dispose()
        {
            if (Interlocked.Exchange(ref _block, null) is { } block && pool._free.Count < MaxKeptBlocks)
            {
                pool._free.Enqueue(block);
            }
        }
    }
}
