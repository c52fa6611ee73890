namespace DivCo.Collectives.Exchange;

/// <summary>
/// The streams from one peer to one rank. They take turns, so that they deliver the messages in the order of
/// <see cref="PeerMessage.Sequence"/>. A stream isn't read while it waits, so at most one message of each stream waits.
/// </summary>
internal sealed class PeerStreams
{
    private readonly Lock _gate = new();
    private readonly HashSet<int> _connections = [];
    private readonly Dictionary<long, TaskCompletionSource> _turns = [];
    private long _next;

    /// <summary>Registers the stream of a connection. Returns false if that connection has had one before.</summary>
    public bool TryAdd(int connection)
    {
        lock (_gate)
        {
            return _connections.Add(connection);
        }
    }

    /// <summary>Completes when all earlier messages are delivered. If one never arrives, the mailbox finds the peer silent.</summary>
    /// <exception cref="InvalidDataException">The number is negative, or another message has had it.</exception>
    public Task WaitForTurnAsync(long sequence)
    {
        lock (_gate)
        {
            var turn = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            if (sequence < _next || !_turns.TryAdd(sequence, turn))
            {
                throw new InvalidDataException($"it sent message {sequence}, expected an unused number from {_next}");
            }

            return sequence == _next ? Task.CompletedTask : turn.Task;
        }
    }

    /// <summary>Lets the stream with the next message deliver it.</summary>
    public void EndTurn()
    {
        lock (_gate)
        {
            _turns.Remove(_next);
            _next++;
            _turns.GetValueOrDefault(_next)?.SetResult();
        }
    }
}
