using DivCo.Cluster.Storage;
using Microsoft.AspNetCore.Connections;
using Orleans.Runtime.Messaging;

namespace DivCo.Cluster.Options;

/// <summary>
/// A filter for Orleans' log entries. For each message that doesn't reach another server, Orleans logs an error with a stack trace. Such
/// errors are normal while a server restarts, and our own entries say which server is gone. So the filter turns them into short warnings, at
/// most one of each kind per minute.
/// </summary>
internal sealed class OrleansLog(TimeProvider time)
{
    private static readonly TimeSpan _pause = TimeSpan.FromMinutes(1);

    /// <summary>For each kind of entry: when the last one was written, and how many were left out since.</summary>
    private readonly Dictionary<(string Category, int Event), (long At, int Left)> _written = [];
    private readonly Lock _lock = new();

    /// <summary>Returns true for Orleans' entries. Orleans logs a failed write under the name of our storage class.</summary>
    public static bool Is(string category) =>
        category.StartsWith("Orleans.", StringComparison.Ordinal) || category == typeof(CheckedGrainStorage).FullName;

    /// <summary>Returns the entry to write. Null if the entry only repeats an earlier one.</summary>
    /// <param name="text">The formatted message, without the exception.</param>
    public (LogLevel Level, string Text)? Translate(
        LogLevel level,
        string category,
        int eventId,
        string text,
        Exception? exception
    )
    {
        if (level is not (LogLevel.Warning or LogLevel.Error) || (exception is not null && !IsTemporary(exception)))
        {
            return (level, $"{text} {exception}");
        }

        lock (_lock)
        {
            var isRecent =
                _written.TryGetValue((category, eventId), out var last) && time.GetElapsedTime(last.At) < _pause;
            _written[(category, eventId)] = isRecent ? (last.At, last.Left + 1) : (time.GetTimestamp(), 0);
            var cause = RemoveStack(exception?.GetBaseException().Message ?? "");
            return isRecent ? null : (LogLevel.Warning, $"{text} {cause}{Describe(last.Left)}");
        }
    }

    /// <summary>Removes the stack trace that Orleans appends to the messages of its exceptions.</summary>
    public static string RemoveStack(string message)
    {
        var stack = message.IndexOf("\n   at ", StringComparison.Ordinal);
        return stack < 0 ? message : message[..stack].TrimEnd();
    }

    private static string Describe(int left) => left == 0 ? "" : $" ({left} similar entries were left out)";

    /// <summary>Returns whether the exception only means that another server or Redis can't be reached now. Other exceptions may be bugs.</summary>
    private static bool IsTemporary(Exception exception) =>
        exception
            is OrleansMessageRejectionException
                or SiloUnavailableException
                or ConnectionFailedException
                or ConnectionAbortedException
                or TimeoutException
                or OperationCanceledException
                or System.Net.Sockets.SocketException
        || Blocker.FromException(exception) is not null
        || (exception.InnerException is { } inner && IsTemporary(inner));
}
