namespace DivCo.Board;

/// <summary>An immutable list of all tickets. Every change returns a new list.</summary>
public sealed record TicketList
{
    /// <summary>Maximum number of sessions for one token, and maximum number of its login keys.</summary>
    private const int MaxOfHolder = 20;

    private const int Max = 1000;

    public IReadOnlyList<Ticket> Tickets { get; init; } = [];

    /// <summary>Adds a ticket and removes expired ones. If there are too many, also removes those that haven't been used for the longest time.</summary>
    public TicketList Add(Ticket ticket)
    {
        var valid = Tickets.Where(other => other.IsValid(ticket.IssuedAt)).OrderBy(other => other.UsedAt).ToList();
        var alike = valid.Where(other => other.Holder == ticket.Holder && other.IsKey == ticket.IsKey);
        var tooMany = alike.SkipLast(MaxOfHolder - 1).ToList();
        return new() { Tickets = [.. valid.Except(tooMany).TakeLast(Max - 1), ticket] };
    }

    /// <summary>
    /// Returns the encrypted token of a session, and a list in which the session's last use is now. The token is null if the session has ended.
    /// </summary>
    public (TicketList Next, byte[]? Token) Use(string id, DateTimeOffset now)
    {
        var session = Find(id, isKey: false, now);
        return session is null
            ? (this, null)
            : (
                new()
                {
                    Tickets = [.. Tickets.Select(other => other == session ? session with { UsedAt = now } : other)],
                },
                session.Token
            );
    }

    /// <summary>
    /// Returns the encrypted token of a login key, and the list without this key. The token is null if the key was already used or has expired.
    /// </summary>
    public (TicketList Next, byte[]? Token) Redeem(string id, DateTimeOffset now) =>
        // Only login keys may start sessions. If a session could start another one, somebody with a copied secret could stay logged in forever.
        Find(id, isKey: true, now) is { } key
            ? (Remove(id), key.Token)
            : (this, null);

    public TicketList Remove(string id) => new() { Tickets = [.. Tickets.Where(ticket => ticket.Id != id)] };

    private Ticket? Find(string id, bool isKey, DateTimeOffset now) =>
        Tickets.FirstOrDefault(ticket => ticket.Id == id && ticket.IsKey == isKey && ticket.IsValid(now));
}
