using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Collectives.Shards;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Copies tensors between the GPUs of one process. Each GPU fetches what it needs, with one stream for each peer, so all copies run at the same
/// time. The threads wait for each other, but never for a GPU. libtorch's own copies would run one after another, because each one blocks the
/// default streams of both GPUs. If the <see cref="PeerRoute"/> between two GPUs fails its test, their copies go through the host instead.
/// </summary>
/// <param name="isDirect">False to copy through the host in any case.</param>
internal sealed class GpuCopies(Communicator communicator, ComputeDevice device, bool isDirect) : IDisposable
{
    /// <summary>Number of collectives that <see cref="Swap"/> makes.</summary>
    public const int Collectives = 2;

    /// <summary>
    /// The last offer of each peer. Its tensors keep the peer's memory allocated: a peer that fails doesn't wait for this GPU's copies. The next
    /// offer proves that the peer hasn't failed.
    /// </summary>
    private readonly Dictionary<int, Offer> _borrowed = [];

    private readonly CudaContext _gpu = device.Gpu!;

    /// <summary>
    /// Offers tensors to some ranks, and copies what they offer. Each of these ranks must make the same call. For the default stream, the copies
    /// behave like one kernel: they come after all earlier work of both GPUs, and before all later work.
    /// </summary>
    /// <param name="offer">Returns the contiguous tensors for a peer, by node of the tree of shards. Null tensors are passed on as null.</param>
    /// <param name="target">Returns the tensor into which a peer's tensor is copied. It gets the peer, the node and the peer's tensor.</param>
    /// <returns>The copies of all peers' tensors.</returns>
    public List<(TreeNode Node, Tensor? Values)> Swap(
        Operation first,
        int[] peers,
        Func<int, IEnumerable<(TreeNode Node, Tensor? Values)>> offer,
        Func<int, TreeNode, Tensor, Tensor> target
    )
    {
        // 1. Send the offers, with the event after which their tensors are computed.
        var computed = _gpu.Record("computed", CudaContext.DefaultStream);
        var offers = communicator.Swap(first, peers, peer => new Offer(
            device,
            computed,
            [.. offer(peer).Select(given => (given.Node, given.Values?.detach().DetachFromDisposeScope()))]
        ));
        var targets = new Dictionary<int, (TreeNode Node, Tensor? Values)[]>();
        foreach (var (peer, theirs) in offers)
        {
            _borrowed.GetValueOrDefault(peer)?.Dispose();
            _borrowed[peer] = theirs;
            targets[peer] = Array.ConvertAll(theirs.Tensors, given =>
                (given.Node, given.Values is null ? null : target(peer, given.Node, given.Values))
            );
        }

        // 2. Copy. Earlier kernels may still use the memory of the targets, so record this event only after the targets are allocated.
        var writable = _gpu.Record("writable", CudaContext.DefaultStream);
        var copied = peers.ToDictionary(peer => peer, peer => new Copied(Fetch(offers[peer], targets[peer], writable)));

        // 3. Later kernels must not overwrite an offered tensor before the peer has copied it. A rank records its events again only after the peer's
        // next message, which the peer sends after it has passed these events to the driver.
        foreach (
            var theirs in communicator
                .Swap(first with { Number = first.Number + 1 }, peers, peer => copied[peer])
                .Values
        )
        {
            if (theirs.Event is { } finished)
            {
                _gpu.Await(CudaContext.DefaultStream, finished);
            }
        }

        return [.. targets.Values.SelectMany(copies => copies)];
    }

    public void Dispose()
    {
        // Errors are ignored: a lost GPU copies nothing any more.
        _ = _gpu.TryCall("cuStreamSynchronize", CudaContext.DefaultStream);
        foreach (var offer in _borrowed.Values)
        {
            offer.Dispose();
        }
    }

    /// <returns>The event after which the copies are done. Null if they are done already, or if there is nothing to copy.</returns>
    private nint? Fetch(Offer offer, (TreeNode Node, Tensor? Values)[] targets, nint writable)
    {
        List<(Tensor From, Tensor To)> copies =
        [
            .. offer
                .Tensors.Zip(targets)
                .Where(pair => pair.Second.Values is not null)
                .Select(pair => (pair.First.Values!, pair.Second.Values!)),
        ];
        if (copies.Count == 0)
        {
            return null;
        }

        var route = device.RouteFrom(offer.Device);
        if (!isDirect || !route.CanCopy(copies.Max(copy => copy.To.NumberOfElements * copy.To.ElementSize)))
        {
            copies.ForEach(copy => ComputeDevice.CopyThroughHost(copy.From, copy.To));
            return null;
        }

        var peer = offer.Device.Gpu!;
        var stream = _gpu.StreamFrom(peer);
        _gpu.Await(stream, offer.Computed);
        _gpu.Await(stream, writable);
        copies.ForEach(copy => route.Copy(copy.From, copy.To));

        var copied = _gpu.Record(peer, stream);
        _gpu.Await(CudaContext.DefaultStream, copied);
        return copied;
    }

    private sealed record Offer(ComputeDevice Device, nint Computed, (TreeNode Node, Tensor? Values)[] Tensors)
        : IDisposable
    {
        public void Dispose() => Array.ForEach(Tensors, given => given.Values?.Dispose());
    }

    private sealed record Copied(nint? Event);
}
