using System.Buffers;
using System.Diagnostics;
using System.IO.Pipelines;
using DivCo.Protocol.Exchange.V1;
using Grpc.Core;

namespace DivCo.Collectives.Exchange;

/// <summary>
/// The receiving end of a state transfer, which copies another worker's training state. The data goes into a bounded pipe, so the
/// sender has to wait if the reader is slow. If the transfer fails in any way, the reader gets a <see cref="PeerLostException"/>.
/// </summary>
internal sealed class StateFetch(
    string trialId,
    uint epoch,
    string source,
    Uri address,
    ExchangeTimeouts timeouts,
    PeerDialer dialer,
    CancellationToken abort
)
{
    private const int PauseBytes = 4 << 20;
    private const int MaxMessageBytes = (1 << 20) + 4096;

    private readonly Pipe _pipe = new(
        new PipeOptions(
            pauseWriterThreshold: PauseBytes,
            resumeWriterThreshold: PauseBytes / 2,
            useSynchronizationContext: false
        )
    );
    private readonly CancellationTokenSource _stop = CancellationTokenSource.CreateLinkedTokenSource(abort);
    private readonly TaskCompletionSource<StateHeader> _header = new(
        TaskCreationOptions.RunContinuationsAsynchronously
    );

    /// <summary>Reads the state from a worker of this process.</summary>
    public StateStream Read(StateTransfer reading)
    {
        var offer = reading.Offer;
        return CreateStream(
            new StateHeader
            {
                Bytes = offer.Bytes,
                Updates = offer.Updates,
                Sha256 = offer.Sha256,
            },
            reading.Content,
            () => reading.Cancel(new IOException("the receiver disconnected"))
        );
    }

    /// <summary>Requests the state from a worker of another process. Blocks until the worker answers.</summary>
    public StateStream Connect()
    {
        _ = Task.Run(RunAsync);

        // Each step of the call has a timeout of its own. This one is for all steps together.
        var timeout = timeouts.Operation + timeouts.Join + (2 * timeouts.Peer);
        try
        {
            return Task.WaitAny([_header.Task], timeout) == 0
                ? CreateStream(_header.Task.GetAwaiter().GetResult(), _pipe.Reader, _stop.Cancel)
                : throw new TimeoutException($"it didn't start within {timeout.TotalSeconds:0.#} s");
        }
        catch (Exception exception)
        {
            _stop.Cancel();
            throw abort.IsCancellationRequested
                ? new OperationCanceledException(abort)
                : CreateLostException(exception);
        }
    }

    private StateStream CreateStream(StateHeader header, PipeReader content, Action close) =>
        new(header.Bytes, header.Updates, header.Sha256, content, 2 * timeouts.Peer, CreateLostException, close, abort);

    private async Task RunAsync()
    {
        try
        {
            using var channel = dialer.Open(address, timeouts, MaxMessageBytes);
            using var call = await ConnectAsync(new StateExchange.StateExchangeClient(channel));
            var header = call.ResponseStream.Current.Header
                ?? throw new InvalidDataException("its first message has no header");
            _header.SetResult(header);
            await PumpAsync(call.ResponseStream);
            await _pipe.Writer.CompleteAsync();
        }
        catch (Exception exception)
        {
            _header.TrySetException(exception);
            await _pipe.Writer.CompleteAsync(exception);
        }
    }

    /// <summary>Calls the other worker's process, and retries until it sends its first message.</summary>
    private async Task<AsyncServerStreamingCall<StateChunk>> ConnectAsync(StateExchange.StateExchangeClient client)
    {
        var started = Stopwatch.GetTimestamp();
        var retry = PeerDialer.FirstRetry;
        while (true)
        {
            var call = client.Fetch(
                new FetchStateRequest
                {
                    TrialId = trialId,
                    Epoch = epoch,
                    Source = source,
                },
                dialer.CreateAuthHeaders(),
                cancellationToken: _stop.Token
            );
            try
            {
                return await NextAsync(call.ResponseStream)
                    ? call
                    : throw new InvalidDataException("it ended the call without a message");
            }
            catch (RpcException exception) when (Stopwatch.GetElapsedTime(started) < RetryLimit(exception.StatusCode))
            {
                call.Dispose();
                await Task.Delay(retry, _stop.Token);
                retry = retry * 2 < PeerDialer.LongestRetry ? retry * 2 : PeerDialer.LongestRetry;
            }
            catch
            {
                call.Dispose();
                throw;
            }
        }
    }

    private async Task PumpAsync(IAsyncStreamReader<StateChunk> chunks)
    {
        while (await NextAsync(chunks))
        {
            _pipe.Writer.Write(chunks.Current.Data.Span);
            if ((await _pipe.Writer.FlushAsync(_stop.Token)).IsCompleted)
            {
                return;
            }
        }
    }

    private async Task<bool> NextAsync(IAsyncStreamReader<StateChunk> chunks)
    {
        try
        {
            return await chunks.MoveNext(_stop.Token).WaitAsync(timeouts.Peer, _stop.Token);
        }
        catch (TimeoutException)
        {
            throw new TimeoutException($"it was silent for {timeouts.Peer.TotalSeconds:0.###} s");
        }
    }

    /// <summary>Returns how long to retry calls that fail with this status.</summary>
    private TimeSpan RetryLimit(StatusCode status) =>
        status switch
        {
            StatusCode.Unavailable => timeouts.Peer,
            StatusCode.NotFound => timeouts.Join,
            StatusCode.ResourceExhausted => timeouts.Operation,
            _ => TimeSpan.Zero,
        };

    private PeerLostException CreateLostException(Exception exception)
    {
        var reason = exception is RpcException rpc ? rpc.Status.Detail : exception.Message;
        return new PeerLostException(
            -1,
            source,
            $"Lost {source} at {address} while receiving its state for quorum {epoch} of {trialId}: {reason.TrimEnd('.')}.",
            exception
        );
    }
}
