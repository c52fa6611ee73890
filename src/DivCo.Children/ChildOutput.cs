using System.Text;
using DivCo.Formats;

namespace DivCo.Children;

/// <summary>Reads what a child prints, line by line, on a thread of its own.</summary>
internal sealed class ChildOutput
{
    private const int MaxLineLength = 4000;
    private const int KeptLines = 1000;

    private static readonly TimeSpan _endDeadline = TimeSpan.FromSeconds(2);

    private readonly Queue<string> _last = [];
    private readonly Stream _output;
    private readonly Thread _thread;

    /// <param name="printed">Gets each line that isn't empty, without known secrets. Long lines come in pieces. Of a progress bar, only the last state counts.</param>
    /// <param name="stop">Leaves the stream open, with the rest of the output for another reader.</param>
    public ChildOutput(Stream output, Action<string> printed, CancellationToken stop)
    {
        _output = output;
        var letters = ReadLetters(stop);
        _thread = new Thread(() => Read(letters, printed)) { Name = "output of a module", IsBackground = true };
        _thread.Start();
    }

    /// <summary>Waits a moment for the output to end, and returns its last lines.</summary>
    public IReadOnlyList<string> Finish()
    {
        _thread.Join(_endDeadline);
        lock (_last)
        {
            return [.. _last];
        }
    }

    private void Read(IEnumerable<char> letters, Action<string> printed)
    {
        var secrets = KnownSecrets.Read();
        var line = new StringBuilder();
        var before = '\n';
        foreach (var letter in letters.Append('\n'))
        {
            var isEnd = letter == '\n';
            if (!isEnd && letter != '\r')
            {
                line.Length = before == '\r' ? 0 : line.Length;
                line.Append(letter);
            }

            if (line.Length >= MaxLineLength || (isEnd && line.Length > 0))
            {
                // A secret may go on in the next piece, so its start waits for that.
                var text = secrets.Blank(line.ToString());
                var piece = isEnd ? text : text[..secrets.FindOpenEnd(text)];
                Keep(piece);
                printed(piece);
                line.Clear().Append(text[piece.Length..]);
            }

            before = letter;
        }
    }

    private IEnumerable<char> ReadLetters(CancellationToken stop)
    {
        var decoder = Encoding.UTF8.GetDecoder();
        var bytes = new byte[MaxLineLength];
        var letters = new char[Encoding.UTF8.GetMaxCharCount(bytes.Length)];
        while (ReadBytes(bytes, stop) is > 0 and var count)
        {
            foreach (var letter in letters.Take(decoder.GetChars(bytes, 0, count, letters, 0)))
            {
                yield return letter;
            }
        }

        if (!stop.IsCancellationRequested)
        {
            _output.Dispose();
        }
    }

    private int ReadBytes(byte[] bytes, CancellationToken stop)
    {
        try
        {
            return _output.ReadAsync(bytes, stop).AsTask().GetAwaiter().GetResult();
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException or OperationCanceledException)
        {
            return 0;
        }
    }

    private void Keep(string line)
    {
        lock (_last)
        {
            _last.Enqueue(line);
            if (_last.Count > KeptLines)
            {
                _last.Dequeue();
            }
        }
    }
}
