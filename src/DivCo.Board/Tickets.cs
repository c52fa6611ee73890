namespace DivCo.Board;

/// <summary>
/// Permission for a browser to act for a user, without the user's token. A ticket is either a session, or a login key that can start one session.
/// </summary>
/// <param name="Id">Hash of the browser's secret.</param>
/// <param name="Holder">Hash of the token.</param>
/// <param name="Token">The token, encrypted with the browser's secret.</param>
/// <param name="IsKey">True for a login key, false for a session.</param>
/// <param name="UsedAt">Time of the last request with this ticket.</param>
public sealed record Ticket(
    string Id,
    string Holder,
    byte[] Token,
    bool IsKey,
    DateTimeOffset IssuedAt,
    DateTimeOffset UsedAt
)
{
    /// <summary>Lifetime of a login key.</summary>
    public static readonly TimeSpan KeyAge = TimeSpan.FromMinutes(10);

    /// <summary>Maximum lifetime of a session. After this time, the user has to log in again.</summary>
    public static readonly TimeSpan SessionAge = TimeSpan.FromDays(7);

    /// <summary>Time after which an unused session ends. An open page counts as use.</summary>
    public static readonly TimeSpan SessionPause = TimeSpan.FromDays(1);

    public bool IsValid(DateTimeOffset now) =>
        IsKey ? now < IssuedAt + KeyAge : now < IssuedAt + SessionAge && now < UsedAt + SessionPause;
}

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
        // Only login keys may start sessions. If a session could start another one, somebody with a copied cookie could stay logged in forever.
        Find(id, isKey: true, now) is { } key
            ? (Remove(id), key.Token)
            : (this, null);

    public TicketList Remove(string id) => new() { Tickets = [.. Tickets.Where(ticket => ticket.Id != id)] };

    private Ticket? Find(string id, bool isKey, DateTimeOffset now) =>
        Tickets.FirstOrDefault(ticket => ticket.Id == id && ticket.IsKey == isKey && ticket.IsValid(now));
}

/// <summary>Storage for tickets, shared by all gateways of a cluster.</summary>
public interface ITicketStore
{
    /// <summary>Stores a new ticket.</summary>
    /// <param name="id">Hash of the browser's secret.</param>
    /// <param name="holder">Hash of the token.</param>
    /// <param name="token">The token, encrypted with the browser's secret.</param>
    /// <param name="isKey">True for a login key, false for a session.</param>
    Task Add(string id, string holder, byte[] token, bool isKey);

    /// <summary>Returns the encrypted token of a session. Null if the session has ended.</summary>
    Task<byte[]?> Use(string id);

    /// <summary>Returns the encrypted token of a login key and removes the key. Null if the key was already used or has expired.</summary>
    Task<byte[]?> Redeem(string id);

    /// <summary>Ends a session.</summary>
    Task Remove(string id);
}

/// <summary>Ticket storage in memory, for a board that runs in one process.</summary>
public sealed class TicketsInMemory(TimeProvider time) : ITicketStore
{
    private readonly Lock _lock = new();
    private TicketList _tickets = new();

    public Task Add(string id, string holder, byte[] token, bool isKey)
    {
        var now = time.GetUtcNow();
        return Change(tickets => (tickets.Add(new Ticket(id, holder, token, isKey, now, now)), null));
    }

    public Task<byte[]?> Use(string id) => Change(tickets => tickets.Use(id, time.GetUtcNow()));

    public Task<byte[]?> Redeem(string id) => Change(tickets => tickets.Redeem(id, time.GetUtcNow()));

    public Task Remove(string id) => Change(tickets => (tickets.Remove(id), null));

    private Task<byte[]?> Change(Func<TicketList, (TicketList Next, byte[]? Token)> change)
    {
        lock (_lock)
        {
            (_tickets, var token) = change(_tickets);
            return Task.FromResult(token);
        }
    }
}
