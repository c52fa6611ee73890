using System.Text;

namespace DivCo.Training.Children;

/// <summary>Reads what a child prints, line by line, on a thread of its own.</summary>
internal sealed class ChildOutput
{
    private const int MaxLineLength = 4000;
    private const int KeptLines = 30;

    private static readonly TimeSpan _endDeadline = TimeSpan.FromSeconds(2);

    private readonly Queue<string> _last = [];
    private readonly Thread _thread;

    /// <param name="printed">Gets each line that isn't empty. Long lines come in pieces. Of a progress bar, only the last state counts.</param>
    public ChildOutput(TextReader output, Action<string> printed)
    {
        _thread = new Thread(() => Read(output, printed)) { Name = "output of a step", IsBackground = true };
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

    private void Read(TextReader output, Action<string> printed)
    {
        var line = new StringBuilder();
        var letter = 0;
        do
        {
            var before = letter;
            letter = ReadLetter(output);
            var isEnd = letter is < 0 or '\n';
            if (!isEnd && letter != '\r')
            {
                line.Length = before == '\r' ? 0 : line.Length;
                line.Append((char)letter);
            }

            if (line.Length >= MaxLineLength || (isEnd && line.Length > 0))
            {
                Keep(line.ToString());
                printed(line.ToString());
                line.Clear();
            }
        } while (letter >= 0);
        output.Dispose();
    }

    private static int ReadLetter(TextReader output)
    {
        try
        {
            return output.Read();
        }
        catch (Exception e) when (e is IOException or ObjectDisposedException)
        {
            return -1;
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
