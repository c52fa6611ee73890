namespace DivCo.Board;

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
