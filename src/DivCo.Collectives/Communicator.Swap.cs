using DivCo.Collectives.Exchange;
using DivCo.Collectives.Exchange.V1;
using DivCo.Collectives.Shards;

namespace DivCo.Collectives;

/// <summary>Exchange of objects between ranks of one process, such as tensors on their devices. No bytes are copied.</summary>
public sealed partial class Communicator
{
    /// <summary>
    /// Swaps objects with some ranks: sends one object to each rank and receives one from
    /// it. Each of these ranks must make the same call, with this rank among its peers.
    /// </summary>
    /// <param name="operation">Identifies the collective. Must be greater than in the previous call.</param>
    /// <param name="peers">Other ranks of this process.</param>
    /// <param name="give">Creates the object for a rank, which owns it from then on.</param>
    /// <returns>The received objects, by rank.</returns>
    /// <exception cref="PeerLostException">A peer left, went silent, or sent an object of the wrong type.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled.</exception>
    public IReadOnlyDictionary<int, T> Swap<T>(Operation operation, IReadOnlyCollection<int> peers, Func<int, T> give)
        where T : class
    {
        return peers.Any(peer => _links[peer] is not LocalPeerLink)
            ? throw new InvalidOperationException(
                $"One of the ranks {string.Join(", ", peers)} of {Quorum} runs in another process; only ranks of one process can swap objects."
            )
            : Run(Collective.Swap, operation, () =>
            {
                foreach (var peer in peers)
                {
                    _channel.Expect(peer, 1);
                    var message = _channel.CreateMessage(
                        MessageKind.Object,
                        chunk: 0,
                        TreeNode.Leaf(Rank),
                        payload: null
                    );
                    _channel.Send(peer, message with { Object = give(peer) });
                }

                var taken = new Dictionary<int, T>();
                while (_channel.IsWaiting)
                {
                    var (from, message) = _channel.Receive();
                    _channel.Accept(from, message);
                    taken.Add(
                        from,
                        message.Object as T
                            ?? throw _channel.FailPeer(from, $"it sent {message.Kind} instead of a {typeof(T).Name}")
                    );
                }

                return taken;
            });
    }
}
