namespace DivCo.Board;

/// <summary>The facts about a server that its pages need.</summary>
public sealed record BoardSettings
{
    /// <summary>The results folder to show. Empty to show a cluster.</summary>
    public string Folder { get; init; } = "";

    /// <summary>See <see cref="Board.AllowedHosts.Names"/>.</summary>
    public string? AllowedHosts { get; init; }

    /// <summary>True if users have tokens. Otherwise, they can only log in with a printed address.</summary>
    public bool HasTokens { get; init; }

    internal static BoardSettings Of(HttpContext call) =>
        call.GetEndpoint()!.Metadata.GetRequiredMetadata<BoardSettings>();
}
