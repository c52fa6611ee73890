using DivCo.Cluster.Options;

namespace DivCo.Cluster.Server;

/// <summary>
/// The tokens in the token file, reread every few seconds: a token removed from the file stops working without a restart.
/// A token works only while the file has a valid line for it. If the file can't be read, no token works, and the log says why.
/// </summary>
internal sealed class CurrentTokens(TokenFile tokens, TimeProvider time, ILogger<CurrentTokens> log)
{
    /// <summary>Interval at which the token file is checked for changes.</summary>
    public static readonly TimeSpan Freshness = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();
    private TokenFile _tokens = tokens;
    private long _lastRead = time.GetTimestamp();

    public TokenFile Current
    {
        get
        {
            lock (_lock)
            {
                if (time.GetElapsedTime(_lastRead) >= Freshness)
                {
                    _lastRead = time.GetTimestamp();
                    Reload();
                }

                return _tokens;
            }
        }
    }

    /// <summary>
    /// Reads the token file again, and compares its content with the last known content. Timestamps wouldn't show every change, because Kubernetes
    /// replaces a secret by changing symbolic links.
    /// </summary>
    private void Reload()
    {
        string[] lines = [];
        try
        {
            lines = File.ReadAllLines(_tokens.Name);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogError("cannot read {File}, so all tokens are refused: {Message}", _tokens.Name, e.Message);
        }

        if (lines.SequenceEqual(_tokens.Lines))
        {
            return;
        }

        (_tokens, var errors) = TokenFile.Parse(_tokens.Name, lines);
        log.LogInformation("{File} changed: {Count} tokens are valid now", _tokens.Name, _tokens.Count);
        foreach (var error in errors)
        {
            log.LogError("{Error}", error);
        }
    }
}
