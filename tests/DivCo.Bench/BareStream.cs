using System.Buffers;
using System.Diagnostics;
using Grpc.AspNetCore.Server.Model;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.Bench;

/// <summary>
/// One end of a pair of bare gRPC streams between two processes. Both ends send a buffer at the same time, so the same bytes travel as in an
/// all-reduce of two ranks. Nothing is added or checked, and a message is raw bytes. The client is .NET's, with its default settings.
/// </summary>
internal sealed class BareStream : IServiceMethodProvider<BareStream>, IDisposable
{
    private const int MessageBytes = 256 << 10;

    private readonly byte[] _outgoing;
    private readonly byte[] _incoming;
    private readonly Method<byte[], string> _method;
    private readonly SemaphoreSlim _arrived = new(0);
    private GrpcChannel? _channel;
    private AsyncClientStreamingCall<byte[], string>? _call;
    private int _sent;
    private int _received;

    public BareStream(long bytes)
    {
        _outgoing = new byte[bytes];
        _incoming = new byte[bytes];
        Array.Fill(_outgoing, (byte)1);
        var pieces = new Marshaller<byte[]>(WritePiece, ReadPiece);
        _method = new(MethodType.ClientStreaming, "Bench", "Send", pieces, Marshallers.StringMarshaller);
    }

    public void OnServiceMethodDiscovery(ServiceMethodProviderContext<BareStream> context) =>
        context.AddClientStreamingMethod(_method, [], async (_, messages, call) =>
        {
            while (await messages.MoveNext(call.CancellationToken)) { }
            return "";
        });

    /// <summary>Exchanges buffers several times, and returns the duration of each exchange in seconds.</summary>
    public async Task<double[]> ExchangeAsync(Uri peer, int times, CancellationToken cancel)
    {
        _channel ??= GrpcChannel.ForAddress(peer, new() { HttpHandler = new SocketsHttpHandler { UseProxy = false } });
        _call ??= _channel.CreateCallInvoker().AsyncClientStreamingCall(_method, null, default);
        var seconds = new double[times];
        for (var i = 0; i < times; i++)
        {
            var began = Stopwatch.GetTimestamp();
            for (_sent = 0; _sent < _outgoing.Length; _sent += MessageBytes)
            {
                await _call.RequestStream.WriteAsync(_outgoing, CancellationToken.None);
            }

            await _arrived.WaitAsync(cancel);
            seconds[i] = Stopwatch.GetElapsedTime(began).TotalSeconds;
        }

        return seconds;
    }

    public void Dispose()
    {
        _call?.Dispose();
        _channel?.Dispose();
        _arrived.Dispose();
    }

    private void WritePiece(byte[] buffer, SerializationContext context)
    {
        var piece = buffer.AsSpan(_sent, Math.Min(MessageBytes, buffer.Length - _sent));
        context.SetPayloadLength(piece.Length);
        context.GetBufferWriter().Write(piece);
        context.Complete();
    }

    private byte[] ReadPiece(DeserializationContext context)
    {
        context.PayloadAsReadOnlySequence().CopyTo(_incoming.AsSpan(_received));
        _received = (_received + context.PayloadLength) % _incoming.Length;
        if (_received == 0)
        {
            _arrived.Release();
        }

        return _incoming;
    }
}
