using System.Diagnostics;

namespace DivCo.Formats;

/// <summary>
/// A receiver for the progress of reading images, such as "reading images: 41,000 of 202,599". Like a logging scope, it applies to all
/// code that runs before it is disposed, including tasks. Scopes can be nested, and each of them gets the reports.
/// </summary>
public sealed class ReadingScope : IDisposable
{
    private static readonly AsyncLocal<ReadingScope?> _current = new();

    private readonly ReadingScope? _outer = _current.Value;
    private readonly Action<string> _show;
    private readonly TimeSpan _interval;
    private readonly CancellationToken _cancel;
    private long? _since;
    private bool _isShown;

    /// <param name="show">Gets the progress, and an empty text when the last progress no longer applies.</param>
    /// <param name="interval">Shortest time between two reports. Work that takes less time is never shown.</param>
    /// <param name="cancel">Ends the reading at its next report.</param>
    public ReadingScope(Action<string> show, TimeSpan interval, CancellationToken cancel = default)
    {
        _show = show;
        _interval = interval;
        _cancel = cancel;
        _current.Value = this;
    }

    /// <summary>Reports progress to all scopes. An empty text erases the last one.</summary>
    /// <exception cref="OperationCanceledException">A scope was cancelled.</exception>
    public static void Report(string text)
    {
        for (var scope = _current.Value; scope is not null; scope = scope._outer)
        {
            scope._cancel.ThrowIfCancellationRequested();
            scope.Show(text);
        }
    }

    public void Dispose()
    {
        Show("");
        _current.Value = _outer;
    }

    private void Show(string text)
    {
        var now = Stopwatch.GetTimestamp();
        var isDue = text == "" ? _isShown : Stopwatch.GetElapsedTime(_since ??= now, now) >= _interval;
        if (isDue)
        {
            _show(text);
            _isShown = text != "";
            _since = now;
        }
        else if (text == "")
        {
            _since = null;
        }
    }
}
