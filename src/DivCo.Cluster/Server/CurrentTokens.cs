using DivCo.Cluster.Options;

namespace DivCo.Cluster.Server;

/// <summary>
/// The tokens in the token file, reread every few seconds: a token removed from the file stops working without a restart.
/// If the file becomes invalid or disappears, the last valid tokens stay in force and the log says why.
/// </summary>
internal sealed class CurrentTokens(TokenFile tokens, TimeProvider time, ILogger<CurrentTokens> log)
{
    /// <summary>Interval at which the token file is checked for changes.</summary>
    public static readonly TimeSpan Freshness = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();
    private TokenFile _tokens = tokens;
    private IReadOnlyList<string>? _refused;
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
        try
        {
            var lines = File.ReadAllLines(_tokens.Name);
            if (lines.SequenceEqual(_tokens.Lines) || lines.SequenceEqual(_refused ?? []))
            {
                return;
            }

            var (next, errors) = TokenFile.Parse(_tokens.Name, lines);
            _refused = next is null ? lines : null;
            if (next is not null)
            {
                _tokens = next;
                log.LogInformation("{File} changed: {Count} tokens are valid now", next.Name, next.Count);
                return;
            }

            log.LogWarning(
                "{File} changed, but has errors, so the previous tokens stay valid: {Errors}",
                _tokens.Name,
                string.Join("; ", errors)
            );
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.LogWarning("cannot read {File}, so its previous tokens stay valid: {Message}", _tokens.Name, e.Message);
        }
    }
}
