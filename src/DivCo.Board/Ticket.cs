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
