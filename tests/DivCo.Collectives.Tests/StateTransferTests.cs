using System.Security.Cryptography;
using DivCo.Collectives.Exchange;

namespace DivCo.Collectives.Tests;

/// <summary>
/// State transfers between processes, over real sockets. A receiver gets the whole state, or an error that says why it lost the sender.
/// </summary>
public sealed class StateTransferTests
{
    private const int Large = 64 << 20;

    private static readonly Uri _nowhere = new("http://127.0.0.1:9/");
    private static readonly ExchangeTimeouts _patient = new() { Peer = TimeSpan.FromSeconds(30) };

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(20_000_001)]
    public async Task Several_receivers_get_the_whole_state(int bytes)
    {
        await using var server = await ExchangeServer.StartAsync();
        var state = new OfferedState(bytes);
        using var offer = server.Hub.OfferState(OfferedState.Trial, 3, state.Offer);
        var hashes = await Task.WhenAll(
            Enumerable.Range(0, 4).Select(_ => OnThread(() => Receive(new ExchangeHub(), server.Address, epoch: 3)))
        );
        Assert.All(hashes, hash => Assert.Equal((state.Bytes, state.Sha256), hash));
        Assert.Equal(0, server.Hub.StaleStreams);
    }

    [Fact]
    public async Task A_source_in_the_same_process_is_read_without_a_socket()
    {
        var hub = new ExchangeHub();
        var state = new OfferedState(10_000_000);
        using var offer = hub.OfferState(OfferedState.Trial, 3, state.Offer);
        Assert.Equal((state.Bytes, state.Sha256), await OnThread(() => Receive(hub, _nowhere, epoch: 3)));
    }

    [Fact]
    public async Task A_receiver_that_comes_first_waits_for_the_offer()
    {
        await using var server = await ExchangeServer.StartAsync();
        await using var wire = new Wire(server.Address);
        var state = new OfferedState(1000);
        var receiving = OnThread(() => Receive(new ExchangeHub(), wire.Address, epoch: 3));
        await wire.CarriedAsync(1, Cancellation);
        using var offer = server.Hub.OfferState(OfferedState.Trial, 3, state.Offer);
        Assert.Equal(state.Sha256, (await receiving).Actual);
    }

    [Fact]
    public async Task A_source_that_never_offers_or_is_not_there_is_lost_after_its_timeout()
    {
        await using var server = await ExchangeServer.StartAsync();

        // Each case shortens only the limit that it tests, so the other one can't end first.
        var absent = await LostAsync(server.Address, 3, _patient with { Join = TimeSpan.FromSeconds(1) });
        Assert.Mentions(absent.Message, "no state", "quorum 3", "sweep/0");
        var gone = await LostAsync(_nowhere, 3, _patient with { Peer = TimeSpan.FromSeconds(1) });
        Assert.Equal((-1, OfferedState.Source), (gone.Rank, gone.Member));
        Assert.Contains("http://127.0.0.1:9/", gone.Message);
    }

    [Fact]
    public async Task Stale_epochs_and_other_sources_are_refused_at_once_and_counted()
    {
        await using var server = await ExchangeServer.StartAsync();
        var state = new OfferedState(1000);
        var offer = server.Hub.OfferState(OfferedState.Trial, 8, state.Offer);
        Assert.Contains("quorum 7 of sweep/0 is over", (await LostAsync(server.Address, 7, _patient)).Message);
        Assert.Mentions(
            (await LostAsync(server.Address, 8, _patient, "silo/cpu001")).Message,
            "silo/cpu000",
            "silo/cpu001"
        );
        Assert.Throws<InvalidOperationException>(() => server.Hub.OfferState(OfferedState.Trial, 8, state.Offer));

        offer.Dispose();
        Assert.Mentions((await LostAsync(server.Address, 8, _patient)).Message, "no longer");
        using var joined = server.Hub.Join(ExchangeServer.QuorumOf([server], epoch: 9), 0, _patient, Cancellation);
        Assert.Mentions((await LostAsync(server.Address, 9, _patient)).Message, "trains", "quorum 9");
        Assert.Throws<InvalidOperationException>(() => server.Hub.OfferState(OfferedState.Trial, 9, state.Offer));
        Assert.Equal(4, server.Hub.StaleStreams);
        Assert.Equal(0, state.Written);
    }

    [Fact]
    public async Task A_source_killed_in_the_middle_is_lost_at_once()
    {
        await using var server = await ExchangeServer.StartAsync();
        await using var wire = new Wire(server.Address);
        var state = new OfferedState(Large);
        var offer = server.Hub.OfferState(OfferedState.Trial, 3, state.Offer);
        using var stream = await OnThread(() => Fetch(new ExchangeHub(), wire.Address, 3, _patient, Cancellation));
        Read(stream, 1000);
        wire.Cut();
        await server.KillAsync();
        var lost = await OnThread(() => Assert.Throws<PeerLostException>(() => Drain(stream)));
        Assert.Equal(OfferedState.Source, lost.Member);
        Assert.Mentions(lost.Message, "receiving", "quorum 3", "sweep/0");
        offer.Dispose();
    }

    [Fact]
    public async Task A_silent_source_is_lost_after_the_peer_timeout()
    {
        await using var server = await ExchangeServer.StartAsync();
        await using var wire = new Wire(server.Address);
        var state = new OfferedState(Large);
        using var offer = server.Hub.OfferState(OfferedState.Trial, 3, state.Offer);
        using var stream = await OnThread(() =>
            Fetch(
                new ExchangeHub(),
                wire.Address,
                3,
                new ExchangeTimeouts { Peer = TimeSpan.FromSeconds(2) },
                Cancellation
            )
        );
        wire.Pause();
        var lost = await OnThread(() => Assert.Throws<PeerLostException>(() => Drain(stream)));
        Assert.Contains("silent for 2 s", lost.Message);
    }

    [Fact]
    public async Task A_slow_receiver_slows_the_source_and_gets_it_all()
    {
        const long Bound = 32 << 20;
        await using var server = await ExchangeServer.StartAsync();
        var state = new OfferedState(2 * Large);
        using var offer = server.Hub.OfferState(OfferedState.Trial, 3, state.Offer);
        var (hash, ahead) = await OnThread(() =>
        {
            using var stream = Fetch(new ExchangeHub(), server.Address, 3, _patient, Cancellation);
            using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
            var buffer = new byte[1 << 20];
            var ahead = 0L;
            for (int read; (read = stream.ReadAtLeast(buffer, buffer.Length, throwOnEndOfStream: false)) > 0; )
            {
                // Simulate a slow receiver, which takes longer to process a piece than to receive it.
                Cancellation.WaitHandle.WaitOne(5);
                hash.AppendData(buffer, 0, read);
                ahead = Math.Max(ahead, state.Written - stream.Position);
            }

            return (Convert.ToHexStringLower(hash.GetCurrentHash()), ahead);
        });
        Assert.Equal(state.Sha256, hash);
        Assert.InRange(ahead, 1, Bound);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_receiver_that_reads_nothing_loses_the_state_when_the_offer_ends(bool sameProcess)
    {
        await using var server = await ExchangeServer.StartAsync();
        var state = new OfferedState(Large);
        var offer = server.Hub.OfferState(OfferedState.Trial, 3, state.Offer);
        using var stream = await OnThread(() =>
            Fetch(sameProcess ? server.Hub : new ExchangeHub(), server.Address, 3, _patient, Cancellation)
        );
        Read(stream, 1000);
        offer.Dispose();
        var written = state.Written;
        var lost = await OnThread(() => Assert.Throws<PeerLostException>(() => Drain(stream)));
        Assert.Equal(OfferedState.Source, lost.Member);
        Assert.Mentions(lost.Message, "no longer", "quorum 3");
        Assert.Equal(written, state.Written);
    }

    [Fact]
    public async Task Ending_an_offer_waits_until_nobody_reads_the_state()
    {
        var hub = new ExchangeHub();
        using SemaphoreSlim reading = new(0),
            proceed = new(0);
        var offer = hub.OfferState(OfferedState.Trial, 3, new StateOffer(OfferedState.Source, 1, Pieces()));
        var receiving = OnThread(() => Record.Exception(() => Receive(hub, _nowhere, epoch: 3)));
        await reading.WaitAsync(Cancellation);
        var ending = OnThread(() => Record.Exception(offer.Dispose));
        while (hub.StaleStreams == 0)
        {
            _ = Record.Exception(() =>
                hub.OpenState(
                    new()
                    {
                        TrialId = OfferedState.Trial,
                        Epoch = 3,
                        Source = OfferedState.Source,
                    }
                )
            );
            await Task.Yield();
        }

        Assert.False(ending.IsCompleted);
        proceed.Release();
        Assert.Null(await ending);
        Assert.IsType<PeerLostException>(await receiving);

        IEnumerable<ReadOnlyMemory<byte>> Pieces()
        {
            reading.Release();
            proceed.Wait(Cancellation);
            yield return new byte[1];
        }
    }

    [Theory]
    [InlineData(999)]
    [InlineData(1001)]
    public async Task A_source_that_sends_another_length_than_announced_is_lost(int said)
    {
        await using var server = await ExchangeServer.StartAsync();
        using var offer = server.Hub.OfferState(
            OfferedState.Trial,
            3,
            new OfferedState(1000).Offer with
            {
                Bytes = said,
            }
        );
        var lost = await OnThread(() =>
            Assert.Throws<PeerLostException>(() => Receive(new ExchangeHub(), server.Address, epoch: 3))
        );
        Assert.Mentions(lost.Message, "1000 bytes", $"{said}");
    }

    [Fact]
    public async Task The_abort_ends_waiting_and_reading()
    {
        await using var server = await ExchangeServer.StartAsync();
        await using var wire = new Wire(server.Address);
        using var abort = new CancellationTokenSource();
        var waiting = OnThread(() =>
            Record.Exception(() => Fetch(new ExchangeHub(), wire.Address, 4, _patient, abort.Token))
        );
        using var offer = server.Hub.OfferState(OfferedState.Trial, 3, new OfferedState(Large).Offer);
        using var stream = await OnThread(() => Fetch(new ExchangeHub(), server.Address, 3, _patient, abort.Token));
        await wire.CarriedAsync(1, Cancellation);
        await abort.CancelAsync();
        Assert.IsType<OperationCanceledException>(await waiting);
        Assert.IsType<OperationCanceledException>(await OnThread(() => Record.Exception(() => Drain(stream))));
    }

    private static Stream Fetch(
        ExchangeHub hub,
        Uri address,
        uint epoch,
        ExchangeTimeouts timeouts,
        CancellationToken abort,
        string source = OfferedState.Source
    ) => hub.FetchState(OfferedState.Trial, epoch, source, address, timeouts, abort);

    private static (long Bytes, string Actual) Receive(ExchangeHub hub, Uri address, uint epoch)
    {
        using var stream = Fetch(hub, address, epoch, _patient, Cancellation);
        return (stream.Length, Drain(stream));
    }

    private static string Drain(Stream stream) => Convert.ToHexStringLower(SHA256.HashData(stream));

    private static void Read(Stream stream, int bytes) => stream.ReadExactly(new byte[bytes]);

    private static Task<PeerLostException> LostAsync(
        Uri address,
        uint epoch,
        ExchangeTimeouts timeouts,
        string source = OfferedState.Source
    ) =>
        OnThread(() =>
            Assert.Throws<PeerLostException>(() =>
                Fetch(new ExchangeHub(), address, epoch, timeouts, Cancellation, source)
            )
        );

    private static Task<T> OnThread<T>(Func<T> work) => GrpcExchangeTests.OnThread(work);
}
