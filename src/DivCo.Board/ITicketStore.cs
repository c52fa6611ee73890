namespace DivCo.Board;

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
