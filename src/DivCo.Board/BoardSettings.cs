using DivCo.Formats;

namespace DivCo.Board;

/// <summary>The facts about a server that its pages need.</summary>
public sealed record BoardSettings
{
    /// <summary>The results folder to show. Empty to show a cluster.</summary>
    public string Folder { get; init; } = "";

    /// <summary>The address of the cluster, if another process serves its pages. Otherwise null.</summary>
    public Uri? Server { get; init; }

    /// <summary>The results folder of a server that only its own user can reach. Commands find that server through it. Otherwise null.</summary>
    public string? OwnResults { get; init; }

    /// <summary>See <see cref="Board.AllowedHosts.Names"/>.</summary>
    public string? AllowedHosts { get; init; }

    /// <summary>True if users have tokens. Otherwise, they can only log in with a printed address.</summary>
    public bool HasTokens { get; init; }

    /// <summary>Returns the <see cref="Pages.PageContext.Place"/>.</summary>
    internal string FormatPlace(HttpRequest request)
    {
        var results = Folder == "" ? OwnResults : Folder;
        var server = Server?.ToString().TrimEnd('/') ?? $"{request.Scheme}://{request.Host}";
        return results is null ? $" --server {ShellText.Quote(server)}" : $" --results {ShellText.Quote(results)}";
    }

    internal static BoardSettings Of(HttpContext call) =>
        call.GetEndpoint()!.Metadata.GetRequiredMetadata<BoardSettings>();
}
